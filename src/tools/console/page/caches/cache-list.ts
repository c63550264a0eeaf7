/**
 * The caches that processes publish, and their figures over several processes.
 */
import { type Counts, countReads } from '../../../../features/caches/monitoring/counters.ts'
import type { CacheSection } from '../../../../features/caches/monitoring/section.ts'
import { groupBy, memoizeByView, type Published, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { byName } from '../parts/rows.tsx'

export type CacheReport = Published<CacheSection>

export interface CacheServer {
  readonly server: string
  /** The processes whose circuit for it has that state. */
  readonly open: readonly string[]
  readonly halfOpen: readonly string[]
}

export interface ListedCache {
  readonly name: string
  readonly reports: readonly CacheReport[]
  readonly servers: readonly CacheServer[]
}

/** Ratios are shares of all reads. A figure is `NaN` if nothing was measured. */
export type CacheFigures = Record<
  | 'readsPerSecond'
  | 'hitRatio'
  | 'nearRatio'
  | 'sharedRatio'
  | 'staleRatio'
  | 'loads'
  | 'loadFailures'
  | 'loadMeanMs'
  | 'loadLongestMs'
  | 'lifetimeHitRatio',
  number
>

const prefix = 'caches/'

export const selectCaches: (view: ConsoleView) => ListedCache[] = memoizeByView((view) =>
  [...groupBy(readSections<CacheSection>(view, prefix), ({ section }) => section)]
    .map(([section, reports]) => ({
      name: section.slice(prefix.length),
      reports,
      servers: listServers(reports),
    }))
    .sort((a, b) => byName(a.name, b.name)),
)

function listServers(reports: readonly CacheReport[]): CacheServer[] {
  const circuits = reports.flatMap(({ instance, old, part: { servers = [] } }) =>
    old ? [] : servers.map((circuit) => ({ ...circuit, instance })),
  )
  return [...groupBy(circuits, ({ server }) => server)].map(([server, all]) => {
    const inState = (wanted: string): string[] =>
      all.filter(({ state }) => state === wanted).map(({ instance }) => instance)
    return { server, open: inState('open'), halfOpen: inState('half-open') }
  })
}

export const isFailing = ({ open, halfOpen }: CacheServer): boolean =>
  open.length + halfOpen.length > 0

const sum = (numbers: readonly number[]): number =>
  numbers.length === 0 ? Number.NaN : numbers.reduce((a, b) => a + b)

/** Unresponsive processes count only towards the lifetime ratio. */
export function computeFigures(reports: readonly CacheReport[]): CacheFigures {
  const recent = reports.flatMap(({ old, part }) => (old ? [] : (part.recent ?? [])))
  const total = (name: keyof Counts): number => sum(recent.map(({ counts }) => counts[name]))
  const reads = sum(recent.map(({ counts }) => countReads(counts)))
  const times = recent.map(({ loadTimes }) => loadTimes).filter(({ count }) => count > 0)
  const parts = reports.map(({ part }) => part)
  return {
    readsPerSecond: sum(
      recent.map(({ counts, spanMs }) => countReads(counts) / Math.max(1, spanMs / 1_000)),
    ),
    hitRatio: 1 - total('misses') / reads,
    nearRatio: total('nearHits') / reads,
    sharedRatio: total('sharedHits') / reads,
    staleRatio: total('staleHits') / reads,
    loads: total('loads'),
    loadFailures: total('loadFailures'),
    loadMeanMs: sum(times.map(({ totalMs }) => totalMs)) / sum(times.map(({ count }) => count)),
    loadLongestMs:
      times.length === 0 ? Number.NaN : Math.max(...times.map(({ longestMs }) => longestMs)),
    lifetimeHitRatio: 1 - sum(parts.map(({ misses }) => misses)) / sum(parts.map(countReads)),
  }
}
