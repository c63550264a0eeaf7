/**
 * Keyboard shortcuts for navigation, search and rows.
 */
import { ask } from '../parts/dialog.tsx'
import { finding } from './find.tsx'
import { hrefOf, places, route, workHref } from './route.ts'
import { turnTheme } from './theme.ts'

const rowLinks = 'tbody th a, tbody summary, .needs h3 a'
const pageSearch = 'main input[type=search]'
let before = ''

export function listenToKeys(): void {
  document.addEventListener('keydown', (event) => {
    const { key, target, ctrlKey, metaKey, altKey } = event
    if ((ctrlKey || metaKey) && key === 'k') {
      event.preventDefault()
      finding.value = true
      return
    }
    if (target instanceof Element && target.matches(pageSearch) && leaveSearch(key)) {
      event.preventDefault()
      return
    }
    const writes = target instanceof Element && target.matches('input, select, textarea')
    if (ctrlKey || metaKey || altKey || writes || document.querySelector('dialog[open]')) return
    const place = before === 'g' ? places.find((each) => each.key === key) : undefined
    before = place === undefined ? key : ''
    if (place !== undefined) location.hash = hrefOf(place.page)
    else if (press(key)) event.preventDefault()
  })
}

/** Moves the focus and keeps the text, which Escape would otherwise clear. */
function leaveSearch(key: string): boolean {
  if (key !== 'ArrowDown' && key !== 'Escape') return false
  document.querySelector<HTMLElement>(key === 'Escape' ? 'main' : rowLinks)?.focus()
  return true
}

function press(key: string): boolean {
  if (key === '/') {
    const search = document.querySelector<HTMLElement>(pageSearch)
    if (search === null) finding.value = true
    else search.focus()
  } else if (key === 'd') turnTheme()
  else if (key === '?') void ask({ title: 'Keyboard', say: help })
  else if (key === 'Escape' && route.value.work?.id !== undefined) {
    location.hash = workHref({ ...route.value.work, id: undefined })
  } else if (key === 'Escape' && (route.value.id ?? route.value.work) !== undefined) {
    location.hash = hrefOf(route.value.page)
  } else if (key === 'j' || key === 'k') {
    const rows = [...document.querySelectorAll<HTMLElement>(rowLinks)]
    const at = rows.indexOf(document.activeElement as HTMLElement)
    rows[Math.max(0, at + (key === 'j' ? 1 : -1))]?.focus()
  } else return false
  return true
}

const help = `Ctrl K: find anything by name or id
/: search this page; ↓ goes to the first row, Esc leaves the field
j, k: next and previous row; Enter opens it
Esc: close, or back to the list
←, →: move the cursor of a chart
d: dark or light

g, then a letter, goes to a page:
${places.map(({ key, name }) => `${key}: ${name}`).join('\n')}`
