/**
 * Ctrl K: finds any page, process, queue, transaction or lock by its name or id.
 */

import { type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { ConsoleView } from '../data/view.ts'
import { view } from '../data/view.ts'
import { locksOf } from '../locks/lock-list.ts'
import { Modal } from '../parts/dialog.tsx'
import { matches } from '../parts/rows.tsx'
import { queuesOf } from '../queues/queue-list.ts'
import { servicesOf } from '../services/service-list.ts'
import { transactionsOf } from '../transactions/transaction-list.ts'
import { hrefOf, places } from './route.ts'

export const finding: Signal<boolean> = signal(false)

type Thing = readonly [name: string, kind: string, href: string]

const shownMax = 20

function thingsOf(now: ConsoleView): readonly Thing[] {
  return [
    ...places.map(({ name, page }) => [name, 'page', hrefOf(page)] as const),
    ...servicesOf(now).map(
      ({ service }) => [service, 'service', hrefOf('services', service)] as const,
    ),
    ...now.processes.map(
      ({ instance }) => [instance, 'process', hrefOf('processes', instance)] as const,
    ),
    ...queuesOf(now).map(({ name }) => [name, 'queue', hrefOf('queues', name)] as const),
    ...transactionsOf(now).map(
      ({ id, key, name }) => [id, name, hrefOf('transactions', key)] as const,
    ),
    ...locksOf(now).held.map(({ name }) => [name, 'lock', hrefOf('locks')] as const),
  ]
}

export function Find(): JSX.Element {
  const [text, setText] = useState('')
  const close = (): void => {
    finding.value = false
  }
  const things = view.value === undefined ? [] : thingsOf(view.value)
  const found = things.filter(([name, kind]) => matches(text, name, kind))
  return (
    <Modal label="Find anything" closed={close}>
      {/* biome-ignore lint/a11y/noStaticElementInteractions: keys move between the links inside */}
      <div onKeyDown={move}>
        <h2>Find anything</h2>
        <input
          type="search"
          data-first
          aria-label="Name or id"
          placeholder="A process, queue, order, lock …"
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
        <ul>
          {found.slice(0, shownMax).map(([name, kind, href]) => (
            <li key={`${href} ${name}`}>
              <a href={href} onClick={close}>
                <span class="cut">{name}</span>
                <small>{kind}</small>
              </a>
            </li>
          ))}
        </ul>
        <p class="q" role="status">
          {found.length === 0 && 'Nothing that runs now has that name.'}
          {found.length > shownMax && `… and ${found.length - shownMax} more`}
        </p>
      </div>
    </Modal>
  )
}

function move(event: KeyboardEvent & { readonly currentTarget: HTMLElement }): void {
  const links = [...event.currentTarget.querySelectorAll('a')]
  const at = links.indexOf(document.activeElement as HTMLAnchorElement)
  if (event.key === 'Enter' && at < 0) links[0]?.click()
  // A search field would only clear itself.
  if (event.key === 'Escape') finding.value = false
  const by = { ArrowDown: 1, ArrowUp: -1 }[event.key]
  if (by === undefined) return
  event.preventDefault()
  links[Math.max(0, at + by)]?.focus()
}
