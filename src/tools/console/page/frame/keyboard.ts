/**
 * Keyboard shortcuts for navigation, search and rows.
 */
import { showDialog } from '../parts/dialog.tsx'
import { isFindOpen } from './find.tsx'
import { hrefOf, navItems, route, workHref } from './route.ts'
import { toggleTheme } from './theme.ts'

const rowLinks = 'tbody th a, tbody summary, .needs h3 a'
const pageSearch = 'main input[type=search]'
let previousKey = ''

export function listenToKeys(): void {
  document.addEventListener('keydown', (event) => {
    const { key, target, ctrlKey, metaKey, altKey } = event
    if ((ctrlKey || metaKey) && key === 'k') {
      event.preventDefault()
      isFindOpen.value = true
      return
    }
    if (target instanceof Element && target.matches(pageSearch) && leaveSearch(key)) {
      event.preventDefault()
      return
    }
    const isTyping = target instanceof Element && target.matches('input, select, textarea')
    if (ctrlKey || metaKey || altKey || isTyping || document.querySelector('dialog[open]')) return
    const destination = previousKey === 'g' ? navItems.find((item) => item.key === key) : undefined
    previousKey = destination === undefined ? key : ''
    if (destination !== undefined) location.hash = hrefOf(destination.page)
    else if (handleKey(key)) event.preventDefault()
  })
}

/** Moves the focus and keeps the text, which Escape would otherwise clear. */
function leaveSearch(key: string): boolean {
  if (key !== 'ArrowDown' && key !== 'Escape') return false
  document.querySelector<HTMLElement>(key === 'Escape' ? 'main' : rowLinks)?.focus()
  return true
}

function handleKey(key: string): boolean {
  if (key === '/') {
    const search = document.querySelector<HTMLElement>(pageSearch)
    if (search === null) isFindOpen.value = true
    else search.focus()
  } else if (key === 'd') toggleTheme()
  else if (key === '?') void showDialog({ title: 'Keyboard', say: help })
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
${navItems.map(({ key, name }) => `${key}: ${name}`).join('\n')}`
