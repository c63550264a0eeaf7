/**
 * Routing by the fragment of the address: `#/queues/orders` is the page and the object on it, and
 * `#/work/job/export/42?status=failed` is stored work by kind, name and id, with the filter of its list.
 */
import { type Signal, signal } from '@preact/signals'
import type { WorkKind, WorkRef } from '../../work/types.ts'
import type { IconName } from '../parts/icon.tsx'
import { kinds } from '../work/kinds.ts'
import { type Parameters, queryOf } from '../work/requests.ts'

export interface Place {
  readonly page:
    | 'overview'
    | 'actions'
    | 'jobs'
    | 'workflows'
    | 'schedules'
    | 'workers'
    | 'webhooks'
    | 'outboxes'
    | 'compute'
    | 'queues'
    | 'transactions'
    | 'locks'
    | 'logs'
    | 'processes'
    | 'releases'
    | 'routes'
    | 'services'
    | 'settings'
    | 'traces'
  readonly name: string
  /** Pressed after `g`. */
  readonly key: string
  /** Set if the page shows only this kind of stored data. */
  readonly stored?: WorkKind | 'actions'
}

export const places: readonly (Place & { readonly page: IconName })[] = [
  { page: 'overview', name: 'Overview', key: 'o' },
  { page: 'jobs', name: 'Jobs', key: 'j', stored: 'job' },
  { page: 'workflows', name: 'Workflows', key: 'w', stored: 'workflow' },
  { page: 'schedules', name: 'Schedules', key: 'h', stored: 'schedule' },
  { page: 'workers', name: 'Workers', key: 'n', stored: 'job' },
  { page: 'queues', name: 'Queues', key: 'q' },
  { page: 'transactions', name: 'Transactions', key: 'x' },
  { page: 'webhooks', name: 'Webhooks', key: 'b', stored: 'webhook' },
  { page: 'outboxes', name: 'Outboxes', key: 'u', stored: 'outbox' },
  { page: 'locks', name: 'Locks and leaders', key: 'l' },
  { page: 'services', name: 'Services', key: 's' },
  { page: 'routes', name: 'Routes', key: 'e' },
  { page: 'compute', name: 'Compute', key: 'm' },
  { page: 'traces', name: 'Traces', key: 't' },
  { page: 'logs', name: 'Logs', key: 'g' },
  { page: 'processes', name: 'Processes', key: 'p' },
  { page: 'releases', name: 'Releases', key: 'r' },
  { page: 'actions', name: 'Action log', key: 'a', stored: 'actions' },
  { page: 'settings', name: 'Settings', key: 'c' },
]

export interface Route {
  readonly page: Place['page']
  readonly id: string | undefined
  readonly work?: WorkRef
  readonly query: URLSearchParams
}

export const route: Signal<Route> = signal(routeOf(location.hash))
/** How many links were followed since the page was loaded. */
export const opened = { count: 0 }

export function hrefOf(page: string, id?: string): string {
  return `#/${page}${id === undefined ? '' : `/${encodeURIComponent(id)}`}`
}

export function workHref({ kind, name, id }: WorkRef, filter: Parameters = {}): string {
  const path = [kind, name, ...(id === undefined ? [] : [id])].map(encodeURIComponent).join('/')
  const query = queryOf(filter)
  return `#/work/${path}${query && `?${query}`}`
}

/** Changes the filter in the address, without a new entry in the browser's history. An empty value removes one. */
export function changeQuery(changes: Parameters): void {
  const query = queryOf({ ...Object.fromEntries(route.peek().query), ...changes })
  const [path] = location.hash.split('?')
  history.replaceState(null, '', `${path}${query && `?${query}`}`)
  route.value = routeOf(location.hash)
}

function routeOf(hash: string): Route {
  const [, page, id, search] = /^#\/([a-z]+)(?:\/([^?]+))?(?:\?(.*))?$/.exec(hash) ?? []
  const query = new URLSearchParams(search)
  const [first = '', name, entry] = id?.split('/').map(decoded) ?? []
  if (page === 'work' && Object.hasOwn(kinds, first)) {
    const kind = first as WorkKind
    const list = { page: kinds[kind].page, id: undefined, query }
    return name ? { ...list, work: { kind, name, id: entry || undefined } } : list
  }
  const place = places.find((each) => each.page === page) ?? places[0]
  return { page: place?.page ?? 'overview', id: id === undefined ? undefined : decoded(id), query }
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}

addEventListener('hashchange', () => {
  opened.count += 1
  route.value = routeOf(location.hash)
  scrollTo(0, 0)
})
