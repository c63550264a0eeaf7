/**
 * Ctrl K: finds any page, process, queue, transaction or lock by its name, and asks the store for work with this id.
 */

import { type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { FindResult } from '../../work/stored-work.ts'
import type { ConsoleView } from '../data/view.ts'
import { session, view } from '../data/view.ts'
import { locksOf } from '../locks/lock-list.ts'
import { Modal } from '../parts/dialog.tsx'
import { matches } from '../parts/rows.tsx'
import { queuesOf } from '../queues/queue-list.ts'
import { servicesOf } from '../services/service-list.ts'
import { transactionsOf } from '../transactions/transaction-list.ts'
import { kinds } from '../work/kinds.ts'
import { statusText } from '../work/parts.tsx'
import { namesByKind, request } from '../work/requests.ts'
import { hrefOf, places, workHref } from './route.ts'

export const finding: Signal<boolean> = signal(false)

type Thing = readonly [name: string, kind: string, href: string]

const shownMax = 20

function thingsOf(now: ConsoleView): readonly Thing[] {
  return [
    ...places.map(({ name, page }) => [name, 'page', hrefOf(page)] as const),
    ...(['job', 'workflow', 'schedule', 'webhook', 'outbox'] as const).flatMap((kind) =>
      (namesByKind.value[kind]?.output?.names ?? []).map(
        ({ name }) => [name, kind, workHref({ kind, name })] as const,
      ),
    ),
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

interface Stored {
  readonly things: readonly Thing[]
  /** Why the answer may be incomplete. */
  readonly gaps: readonly string[]
}

/** `undefined` until the store has answered for this id. */
function useStored(id: string): Stored | undefined {
  const [answer, setAnswer] = useState<Stored & { readonly id: string }>()
  const asks = id !== '' && session.value?.readsStore === true
  useEffect(() => {
    if (!asks) return
    let isCurrent = true
    const timer = setTimeout(async () => {
      const found = await request<FindResult>('find', { id }).then(storedOf, ({ message }) => ({
        things: [],
        gaps: [`The store was not searched: ${message}`],
      }))
      if (isCurrent) setAnswer({ ...found, id })
    }, 200)
    return () => {
      isCurrent = false
      clearTimeout(timer)
    }
  }, [id, asks])
  if (!asks) return { things: [], gaps: [] }
  return answer?.id === id ? answer : undefined
}

function storedOf({ entries, failures }: FindResult): Stored {
  return {
    things: entries.map((entry) => {
      const { id, kind, name, status } = entry
      return [id, `${statusText(status)} ${kinds[kind].one} · ${name}`, workHref(entry)]
    }),
    gaps: failures.map(({ kind, message }) => `${kinds[kind].title} were not searched: ${message}`),
  }
}

export function Find(): JSX.Element {
  const [text, setText] = useState('')
  const close = (): void => {
    finding.value = false
  }
  const things = view.value === undefined ? [] : thingsOf(view.value)
  const stored = useStored(text.trim())
  const found = [
    ...(stored?.things ?? []),
    ...things.filter(([name, kind]) => matches(text, name, kind)),
  ]
  // Enter may come before the store's answer, as after a paste.
  const [isEntered, setEntered] = useState(false)
  useEffect(() => {
    if (!isEntered || (stored === undefined && found[0]?.[0] !== text.trim())) return
    setEntered(false)
    if (found[0] === undefined) return
    location.hash = found[0][2]
    close()
  }, [isEntered, stored === undefined])
  return (
    <Modal label="Find anything" closed={close}>
      {/* biome-ignore lint/a11y/noStaticElementInteractions: keys move between the links inside */}
      <div onKeyDown={move}>
        <h2>Find anything</h2>
        <input
          type="search"
          data-first
          aria-label="Name or id"
          placeholder="The whole id of a job, message or order, or a name"
          maxLength={512}
          onKeyDown={({ key }) => setEntered(key === 'Enter')}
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
          {stored === undefined && 'Searching the store … '}
          {stored && found.length === 0 && 'Nothing has that name or id. '}
          {stored?.gaps.map((gap) => `${gap}\n`)}
          {found.length > shownMax && `… and ${found.length - shownMax} more`}
        </p>
      </div>
    </Modal>
  )
}

function move(event: KeyboardEvent & { readonly currentTarget: HTMLElement }): void {
  const links = [...event.currentTarget.querySelectorAll('a')]
  const at = links.indexOf(document.activeElement as HTMLAnchorElement)
  // A search field would only clear itself.
  if (event.key === 'Escape') finding.value = false
  const by = { ArrowDown: 1, ArrowUp: -1 }[event.key]
  if (by === undefined) return
  event.preventDefault()
  links[Math.max(0, at + by)]?.focus()
}
