/**
 * Routing by the fragment of the address: `#/queues/orders` is the page and the object on it, and
 * `#/work/job/export/42?status=failed` is stored work by kind, name and id, with the filter of its list.
 */
import { type Signal, signal } from '@preact/signals'
import { sharesIds } from '../../work/results.ts'
import type { WorkKind, WorkRef } from '../../work/types.ts'
import type { IconName } from '../parts/icon.tsx'
import { kinds } from '../work/kinds.ts'
import { type Parameters, toQueryString } from '../work/requests.ts'

export interface NavItem {
  readonly page:
    | 'overview'
    | 'actions'
    | 'jobs'
    | 'workflows'
    | 'schedules'
    | 'workers'
    | 'webhooks'
    | 'outboxes'
    | 'half-messages'
    | 'branches'
    | 'caches'
    | 'compute'
    | 'queues'
    | 'transactions'
    | 'locks'
    | 'logs'
    | 'processes'
    | 'read-models'
    | 'releases'
    | 'routes'
    | 'rules'
    | 'services'
    | 'settings'
    | 'shards'
    | 'traces'
  readonly name: string
  /** Pressed after `g`. */
  readonly key: string
  /** Set if the page shows only this kind of stored data. */
  readonly stored?: WorkKind | 'actions' | 'rules'
}

export const navItems: readonly (NavItem & { readonly page: IconName })[] = [
  { page: 'overview', name: 'Overview', key: 'o' },
  { page: 'jobs', name: 'Jobs', key: 'j', stored: 'job' },
  { page: 'workflows', name: 'Workflows', key: 'w', stored: 'workflow' },
  { page: 'schedules', name: 'Schedules', key: 'h', stored: 'schedule' },
  { page: 'workers', name: 'Workers', key: 'n', stored: 'job' },
  { page: 'queues', name: 'Queues', key: 'q' },
  { page: 'transactions', name: 'Transactions', key: 'x' },
  { page: 'webhooks', name: 'Webhooks', key: 'b', stored: 'webhook' },
  { page: 'outboxes', name: 'Outboxes', key: 'u', stored: 'outbox' },
  { page: 'half-messages', name: 'Half messages', key: 'i', stored: 'half-message' },
  { page: 'branches', name: 'Branches', key: 'v', stored: 'branch' },
  { page: 'locks', name: 'Locks and leaders', key: 'l' },
  { page: 'caches', name: 'Caches', key: 'k' },
  { page: 'read-models', name: 'Read models', key: 'f' },
  { page: 'services', name: 'Services', key: 's' },
  { page: 'routes', name: 'Routes', key: 'e' },
  { page: 'rules', name: 'Rules', key: 'y', stored: 'rules' },
  { page: 'shards', name: 'Shards', key: 'd' },
  { page: 'compute', name: 'Compute', key: 'm' },
  { page: 'traces', name: 'Traces', key: 't' },
  { page: 'logs', name: 'Logs', key: 'g' },
  { page: 'processes', name: 'Processes', key: 'p' },
  { page: 'releases', name: 'Releases', key: 'r' },
  { page: 'actions', name: 'Action log', key: 'a', stored: 'actions' },
  { page: 'settings', name: 'Settings', key: 'c' },
]

export interface Route {
  readonly page: NavItem['page']
  readonly id: string | undefined
  readonly work?: WorkRef
  readonly query: URLSearchParams
}

export const route: Signal<Route> = signal(parseRoute(location.hash))
/** How many links were followed since the page was loaded. */
export const navigations = { count: 0 }

export function hrefOf(page: string, id?: string): string {
  return `#/${page}${id === undefined ? '' : `/${encodeURIComponent(id)}`}`
}

export function workHref({ kind, name, id, revision }: WorkRef, filter: Parameters = {}): string {
  const path = [kind, name, ...(id === undefined ? [] : [id])].map(encodeURIComponent).join('/')
  const query = toQueryString({ ...filter, revision: sharesIds(kind) ? revision : undefined })
  return `#/work/${path}${query && `?${query}`}`
}

/** Changes the filter in the address, without a new entry in the browser's history. An empty value removes one. */
export function changeQuery(changes: Parameters): void {
  const query = toQueryString({ ...Object.fromEntries(route.peek().query), ...changes })
  const [path] = location.hash.split('?')
  replaceRoute(`${path}${query && `?${query}`}`)
}

/** Goes to the address without a new entry in the browser's history. */
export function replaceRoute(href: string): void {
  history.replaceState(null, '', href)
  route.value = parseRoute(location.hash)
}

function parseRoute(hash: string): Route {
  const [, page, id, search] = /^#\/([a-z-]+)(?:\/([^?]+))?(?:\?(.*))?$/.exec(hash) ?? []
  const query = new URLSearchParams(search)
  const [first = '', name, entry] = id?.split('/').map(tryDecode) ?? []
  if (page === 'work' && Object.hasOwn(kinds, first)) {
    const kind = first as WorkKind
    const list = { page: kinds[kind].page, id: undefined, query }
    return name ? { ...list, work: { kind, name, id: entry || undefined } } : list
  }
  const navItem = navItems.find((item) => item.page === page) ?? navItems[0]
  return {
    page: navItem?.page ?? 'overview',
    id: id === undefined ? undefined : tryDecode(id),
    query,
  }
}

function tryDecode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}

addEventListener('hashchange', () => {
  navigations.count += 1
  route.value = parseRoute(location.hash)
  scrollTo(0, 0)
})
