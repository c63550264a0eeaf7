/**
 * Which pages the menu lists: those that the application uses. The others keep their addresses and keys.
 */
import { useEffect, useRef, useState } from 'preact/hooks'
import type { LockList } from '../../work/locks/types.ts'
import type { WorkKind } from '../../work/types.ts'
import { type ConsoleView, session, view } from '../data/view.ts'
import { storedRules } from '../rules/stored-rules.ts'
import { knownKinds, namesByKind, useWork } from '../work/requests.ts'
import { type NavItem, navItems, route } from './route.ts'

interface UsageRule {
  /** The store has a name of one of these kinds, or cannot be read. */
  readonly kinds?: readonly WorkKind[]
  /** A process publishes a section, or offers a command, that begins with one of these. */
  readonly published?: readonly string[]
}

const usageRules: Readonly<Partial<Record<NavItem['page'], UsageRule>>> = {
  jobs: { kinds: ['job'] },
  workflows: { kinds: ['workflow'] },
  schedules: { kinds: ['schedule'] },
  workers: { kinds: ['job', 'workflow'] },
  queues: { kinds: ['message'], published: ['queues/', 'consumers/', 'groups/'] },
  transactions: { kinds: ['saga'], published: ['sagas', 'commits'] },
  webhooks: { kinds: ['webhook'] },
  outboxes: { kinds: ['outbox'] },
  'half-messages': { kinds: ['half-message'] },
  branches: { kinds: ['branch'] },
  locks: { published: ['locks', 'waiters', 'raft/'] },
  caches: { published: ['caches/'] },
  'read-models': { published: ['searchIndexes/', 'projections/', 'aggregates/'] },
  services: {
    published: ['rpc', 'serving/', 'upstreams/', 'discovery/', 'policies/', 'limits/'],
  },
  routes: { published: ['gateway/'] },
  shards: { published: ['shards/'] },
  compute: { published: ['jobs/', 'aggregations/', 'workloads'] },
  traces: { published: ['traces/'] },
  logs: { published: ['logs/'] },
  releases: { published: ['rollouts/'] },
}

/** The menu waits this long for a slow store. */
const waitMaxMs = 3_000

/** Empty until the first answers are in, and no entry is ever removed, so that none moves under the pointer. */
export function useMenu(): typeof navItems {
  const listed = useRef(new Set<NavItem['page']>()).current
  const [isOverdue, setOverdue] = useState(false)
  useEffect(() => {
    const timer = setTimeout(() => setOverdue(true), waitMaxMs)
    return () => clearTimeout(timer)
  }, [])
  const now = view.value
  const kindList = knownKinds.value
  const results = namesByKind.value
  const seeksLocks = session.value?.readsStore === true && !listed.has('locks')
  const locks = useWork<LockList>(seeksLocks ? 'locks' : undefined, { limit: 0 }, 15_000)
  const rules = storedRules.value
  const isRead =
    (locks.output ?? locks.error) !== undefined &&
    (rules.output ?? rules.error) !== undefined &&
    kindList.length > 0 &&
    kindList.every((kind) => results[kind] !== undefined)
  const isLoaded = now !== undefined && (isRead || session.value?.readsStore === false)
  if (listed.size === 0 && !isLoaded && !isOverdue) return []
  const keys = now === undefined ? [] : publishedKeys(now)
  const isStored = (kind: WorkKind): boolean =>
    results[kind]?.error !== undefined || (results[kind]?.output?.names.length ?? 0) > 0

  function isUsed(page: NavItem['page']): boolean {
    if (page === 'overview' || page === route.value.page) return true
    if (page === 'actions') return session.value?.readsStore === true
    if (page === 'processes' || page === 'settings') return (now?.processes.length ?? 0) > 0
    if (page === 'rules') return (rules.output?.length ?? 0) > 0
    if (page === 'locks' && locks.output && mayHaveLocks(locks.output)) return true
    const { kinds = [], published = [] } = usageRules[page] ?? {}
    return (
      kinds.some(isStored) || published.some((prefix) => keys.some((key) => key.startsWith(prefix)))
    )
  }

  for (const { page } of navItems) if (!listed.has(page) && isUsed(page)) listed.add(page)
  return navItems.filter(({ page }) => listed.has(page))
}

const mayHaveLocks = ({ more, lagMs, failure }: LockList): boolean =>
  more > 0 || (lagMs === undefined && failure?.code !== 'capability-missing')

function publishedKeys({ snapshots, silentSnapshots }: ConsoleView): string[] {
  const all = [...Object.values(snapshots), ...Object.values(silentSnapshots)]
  const keysOf = (sections: (typeof all)[number]) => [
    ...Object.keys(sections),
    // Every process offers the commands of queues, jobs and rollouts.
    ...Object.keys(sections.commands ?? {}).filter((name) => /^(traces|logs)\//.test(name)),
  ]
  return [...new Set(all.flatMap(keysOf))]
}
