/**
 * Ctrl K: finds any page, process, queue, cache, transaction or lock by its name, and asks the store for work with this id or tag,
 * and the recorders for a trace with this id.
 */

import { type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { anyStatus } from '../../work/search/report.ts'
import { parseTag } from '../../work/search/tag-text.ts'
import type { FindResult } from '../../work/stored-work.ts'
import type { WorkEntry } from '../../work/types.ts'
import { selectCaches } from '../caches/cache-list.ts'
import type { ConsoleView } from '../data/view.ts'
import { session, view } from '../data/view.ts'
import { selectLocks } from '../locks/lock-list.ts'
import { Modal } from '../parts/dialog.tsx'
import { pluralize } from '../parts/quantity.tsx'
import { matches } from '../parts/rows.tsx'
import { selectQueues } from '../queues/queue-list.ts'
import { toParameters } from '../search/filter-parameters.ts'
import { selectServices } from '../services/service-list.ts'
import { findTraceIds, useGathered } from '../traces/trace-requests.ts'
import { kinds } from '../work/kinds.ts'
import { statusText } from '../work/parts.tsx'
import { namesByKind, request } from '../work/requests.ts'
import { hrefOf, navItems, workHref } from './route.ts'

export const isFindOpen: Signal<boolean> = signal(false)

type Match = readonly [name: string, kind: string, href: string]

const shownMax = 20

function listTargets(now: ConsoleView): readonly Match[] {
  return [
    ...navItems.map(({ name, page }) => [name, 'page', hrefOf(page)] as const),
    ...(
      [
        'job',
        'workflow',
        'schedule',
        'saga',
        'webhook',
        'outbox',
        'half-message',
        'branch',
      ] as const
    ).flatMap((kind) =>
      (namesByKind.value[kind]?.output?.names ?? []).map(
        ({ name }) => [name, kind, workHref({ kind, name })] as const,
      ),
    ),
    ...selectServices(now).map(
      ({ service }) => [service, 'service', hrefOf('services', service)] as const,
    ),
    ...now.processes.map(
      ({ instance }) => [instance, 'process', hrefOf('processes', instance)] as const,
    ),
    ...selectCaches(now).map(({ name }) => [name, 'cache', hrefOf('caches', name)] as const),
    ...selectQueues(now).map(({ name }) => [name, 'queue', hrefOf('queues', name)] as const),
    ...selectLocks(now).held.map(({ name }) => [name, 'lock', hrefOf('locks')] as const),
  ]
}

interface StoreMatches {
  readonly things: readonly Match[]
  /** Why the answer may be incomplete. */
  readonly gaps: readonly string[]
}

/** `undefined` until the store has answered for this id. */
function useStoreMatches(id: string): StoreMatches | undefined {
  const [result, setResult] = useState<StoreMatches & { readonly id: string }>()
  const isEnabled = id !== '' && session.value?.readsStore === true
  useEffect(() => {
    if (!isEnabled) return
    let isCurrent = true
    const timer = setTimeout(async () => {
      const results = await request<FindResult>('find', { id }).then(
        (found) => toMatches(id, found),
        ({ message }) => ({
          things: [],
          gaps: [`The store was not searched: ${message}`],
        }),
      )
      if (isCurrent) setResult({ ...results, id })
    }, 200)
    return () => {
      isCurrent = false
      clearTimeout(timer)
    }
  }, [id, isEnabled])
  if (!isEnabled) return { things: [], gaps: [] }
  return result?.id === id ? result : undefined
}

function toMatch(entry: Pick<WorkEntry, 'id' | 'kind' | 'name' | 'status' | 'flags'>): Match {
  const { id, kind, name, status, flags = [] } = entry
  const facts = [`${statusText(status)} ${kinds[kind].one}`, ...flags.map(statusText), name]
  return [id, facts.join(' · '), workHref(entry)]
}

function toMatches(text: string, { entries, tagged = [], failures }: FindResult): StoreMatches {
  const filter = toParameters({ status: anyStatus, tags: parseTag(text) })
  const lists = tagged.map(
    ({ kind, name, count }): Match => [
      name,
      `${pluralize(count, kinds[kind].one, kinds[kind].many)} with this tag`,
      workHref({ kind, name }, filter),
    ],
  )
  const newest = tagged
    .flatMap(({ kind, name, newest: jobs }) => jobs.map((job) => ({ ...job, kind, name })))
    .sort((a, b) => b.createdAtMs - a.createdAtMs)
  return {
    things: [...entries.map(toMatch), ...lists, ...newest.map(toMatch)],
    gaps: failures.map(({ kind, message }) => `${kinds[kind].title} were not searched: ${message}`),
  }
}

/** `undefined` until the recorders have answered for this text. */
function useTraceMatches(text: string): StoreMatches | undefined {
  const found = useGathered(text, async () => {
    const now = view.peek()
    const { items = [], silent = [] } = now ? await findTraceIds(now, text) : {}
    return { items: [{ text, ids: items }], silent }
  })
  const [answer] = found?.items ?? []
  if (found === undefined || answer?.text !== text) return undefined
  return {
    things: answer.ids.map((id) => [id, 'trace', hrefOf('traces', id)]),
    gaps: found.silent.map((instance) => `The traces of ${instance} were not searched.`),
  }
}

function useRemoteMatches(text: string): StoreMatches | undefined {
  const stored = useStoreMatches(text)
  const traces = useTraceMatches(text)
  if (stored === undefined || traces === undefined) return undefined
  return { things: [...stored.things, ...traces.things], gaps: [...stored.gaps, ...traces.gaps] }
}

export function Find(): JSX.Element {
  const [text, setText] = useState('')
  const close = (): void => {
    isFindOpen.value = false
  }
  const things = view.value === undefined ? [] : listTargets(view.value)
  const stored = useRemoteMatches(text.trim())
  const results = [
    ...(stored?.things ?? []),
    ...things.filter(([name, kind]) => matches(text, name, kind)),
  ]
  const shownCount = Math.max(shownMax, stored?.things.length ?? 0)
  // Enter may come before the store's answer, as after a paste.
  const [isEntered, setEntered] = useState(false)
  useEffect(() => {
    // An exact name need not wait for the store.
    const isDecided = stored !== undefined || results[0]?.[0] === text.trim()
    if (!isEntered || !isDecided) return
    setEntered(false)
    if (results[0] === undefined) return
    location.hash = results[0][2]
    close()
  }, [isEntered, stored === undefined])
  return (
    <Modal label="Find anything" closed={close}>
      {/* biome-ignore lint/a11y/noStaticElementInteractions: keys move between the links inside */}
      <div onKeyDown={moveFocus}>
        <h2>Find anything</h2>
        <input
          type="search"
          data-first
          aria-label="Name or id"
          placeholder="A whole id, a name, or a tag such as customer=c7"
          maxLength={512}
          onKeyDown={({ key }) => setEntered(key === 'Enter')}
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
        <ul>
          {results.slice(0, shownCount).map(([name, kind, href]) => (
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
          {stored &&
            results.length === 0 &&
            `Nothing has that ${parseTag(text) ? 'tag, ' : ''}name or id. `}
          {stored?.gaps.map((gap) => `${gap}\n`)}
          {results.length > shownCount && `… and ${results.length - shownCount} more`}
        </p>
      </div>
    </Modal>
  )
}

function moveFocus(event: KeyboardEvent & { readonly currentTarget: HTMLElement }): void {
  const links = [...event.currentTarget.querySelectorAll('a')]
  const at = links.indexOf(document.activeElement as HTMLAnchorElement)
  // A search field would only clear itself.
  if (event.key === 'Escape') isFindOpen.value = false
  const by = { ArrowDown: 1, ArrowUp: -1 }[event.key]
  if (by === undefined) return
  event.preventDefault()
  links[Math.max(0, at + by)]?.focus()
}
