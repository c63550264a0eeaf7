/**
 * The counters of one cache. A hit is faster than a call to the observer, so they are flushed once a second. A read only
 * decrements a number, and at zero its key is sampled and the flush is scheduled.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { createRecentActivity, type RecentActivity } from './recent-activity.ts'

const metrics = {
  nearHits: 'cacheNearHits',
  sharedHits: 'cacheSharedHits',
  staleHits: 'cacheStaleHits',
  misses: 'cacheMisses',
  loads: 'cacheLoads',
  loadFailures: 'cacheLoadsFailed',
  evictions: 'cacheEvictions',
} as const
export type Counts = Record<keyof typeof metrics, number>

export interface Counters {
  readonly counts: Readonly<Counts>
  readonly recent: RecentActivity<keyof Counts>
  forUpdate(): Counts
  /** Like `forUpdate`, once for each read. */
  forRead(storedKey: string): Counts
}

/** The gap between samples is up to this share of the reads since the last flush, so a million reads take about 350 samples. */
const gapShare = 1 / 16

export const countReads = ({ nearHits, sharedHits, staleHits, misses }: Readonly<Counts>): number =>
  nearHits + sharedHits + staleHits + misses

export function createCounters(node: HoldfastNode, name: string, stopped: AbortSignal): Counters {
  const { timers, clock, random } = node.runtime
  const counts = {
    nearHits: 0,
    sharedHits: 0,
    staleHits: 0,
    misses: 0,
    loads: 0,
    loadFailures: 0,
    evictions: 0,
  }
  const recent = createRecentActivity(clock, counts)
  let reported = { ...counts }
  let timer: Timer | undefined
  let gap = 1
  let untilSample = 1
  const unreportedReads = (): number => countReads(counts) - countReads(reported)

  function report(): void {
    timer?.cancel()
    timer = undefined
    gap = 1
    untilSample = 1
    for (const kind of Object.keys(metrics) as (keyof Counts)[]) {
      const by = counts[kind] - reported[kind]
      if (by > 0) node.observer.count(metrics[kind], { cache: name }, by)
    }
    if (unreportedReads() > 0) node.observer.count('cacheReads', { cache: name }, unreportedReads())
    reported = { ...counts }
  }
  function forUpdate(): Counts {
    if (timer === undefined) {
      recent.rotate()
      timer = timers.schedule(1_000, report, { background: true })
    }
    return counts
  }
  /** The gap is random, so that it cannot fall into step with a loop over keys. */
  function sample(storedKey: string): Counts {
    forUpdate()
    recent.addSample(storedKey, gap)
    const gapMax = unreportedReads() * gapShare
    gap = gapMax > 1 ? 1 + Math.floor(random.fraction('cache-samples') * gapMax) : 1
    untilSample = gap
    return counts
  }
  stopped.addEventListener('abort', report, { once: true })
  return { counts, recent, forUpdate, forRead: (key) => (--untilSample > 0 ? counts : sample(key)) }
}
