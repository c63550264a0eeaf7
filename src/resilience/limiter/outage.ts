/**
 * What a limiter answers while its store is out of reach: everything passes, nothing does, or each process gives its share.
 */

import { requireInteger, requireObject } from '../../ports/arguments.ts'
import { deferUnknownOptions } from '../../ports/options/deferred-warnings.ts'
import { optionNames } from '../../ports/options/option-names.ts'
import type { RateLeft } from '../../ports/rate-store.ts'
import { capacityOf, type Rate } from './rate.ts'

const names = optionNames<Pick<LocalShare, 'processes'>>({ processes: true })

/**
 * What a limiter does while its engine is unavailable: `allow` fails open, `refuse` fails closed, and `localShare`
 * counts in memory.
 */
export type Outage = 'allow' | 'refuse' | LocalShare

export interface LocalShare {
  readonly outage: 'localShare'
  readonly processes: number
}

/**
 * An `outage` mode in which each process counts in memory and allows its share of the rate, with a burst of at least 1.
 * @param options `processes` is the expected number of processes, 1 to 10_000. If more are running, the total exceeds
 * the rate.
 */
export function localShare(options: { readonly processes: number }): LocalShare {
  requireObject('options of localShare', options)
  requireInteger('processes', options.processes, 1, 10_000)
  const share: LocalShare = { outage: 'localShare', processes: options.processes }
  return deferUnknownOptions('localShare()', options, names, share)
}

/** How long to wait before asking again, for callers and for ourselves. */
export const pauseMs = 1_000

export interface Fallback {
  /** What could be taken now, without taking it. */
  look(key: string, cost: number, nowMs: number): RateLeft
  take(key: string, cost: number, nowMs: number): void
}

/** @param isOverloaded the store answers that it has too much to do: more load does not help it, so nobody is let in. */
export function fallbackOf(outage: Outage, rate: Rate): (isOverloaded: boolean) => Fallback {
  if (typeof outage === 'object') {
    const shares = new LocalBuckets(rate, outage.processes)
    return () => shares
  }
  return (isOverloaded) => (outage === 'allow' && !isOverloaded ? nobodyCounts : nobodyPasses)
}

const nobodyCounts: Fallback = { look: () => ({ remaining: 0, retryAfterMs: 0 }), take() {} }
const nobodyPasses: Fallback = {
  look: (_key, cost) => ({ remaining: 0, retryAfterMs: cost === 0 ? 0 : pauseMs }),
  take() {},
}

/** Keys that are counted at the same time. The one that was used least recently is forgotten. */
const keysMax = 10_000

/** Token buckets of one process. Windows become buckets, too: an outage does not begin at the border of one. */
class LocalBuckets implements Fallback {
  readonly #perMs: number
  readonly #capacity: number
  readonly #buckets = new Map<string, { readonly left: number; readonly atMs: number }>()

  constructor(rate: Rate, processes: number) {
    this.#perMs = rate.rule.count / rate.rule.everyMs / processes
    this.#capacity = Math.max(1, capacityOf(rate) / processes)
  }

  look(key: string, cost: number, nowMs: number): RateLeft {
    const left = this.#left(key, nowMs)
    const remaining = Math.floor(left)
    if (cost <= left) return { remaining, retryAfterMs: 0 }
    // More than the share can ever give: the store may be back by then.
    if (cost > this.#capacity) return { remaining, retryAfterMs: pauseMs }
    return { remaining, retryAfterMs: Math.ceil((cost - left) / this.#perMs) }
  }

  take(key: string, cost: number, nowMs: number): void {
    const left = this.#left(key, nowMs) - cost
    this.#buckets.delete(key)
    this.#buckets.set(key, { left, atMs: nowMs })
    const [oldest] = this.#buckets.keys()
    if (this.#buckets.size > keysMax && oldest !== undefined) this.#buckets.delete(oldest)
  }

  #left(key: string, nowMs: number): number {
    const bucket = this.#buckets.get(key)
    if (bucket === undefined) return this.#capacity
    return Math.min(this.#capacity, bucket.left + (nowMs - bucket.atMs) * this.#perMs)
  }
}
