/**
 * The behaviour of a limiter while its store is unreachable: fail open, fail closed, or allow each process a share.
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

/** The retry delay during an outage, both for callers and for probing the store. */
export const outageRetryMs = 1_000

export interface Fallback {
  /** What could be taken now, without taking it. */
  peek(key: string, cost: number, nowMs: number): RateLeft
  take(key: string, cost: number, nowMs: number): void
}

/** If the store reports overload, `allow` also refuses calls, because more load would make it worse. */
export function createFallback(outage: Outage, rate: Rate): (isOverloaded: boolean) => Fallback {
  if (typeof outage === 'object') {
    const shares = new LocalBuckets(rate, outage.processes)
    return () => shares
  }
  return (isOverloaded) => (outage === 'allow' && !isOverloaded ? allowAll : refuseAll)
}

const allowAll: Fallback = { peek: () => ({ remaining: 0, retryAfterMs: 0 }), take() {} }
const refuseAll: Fallback = {
  peek: (_key, cost) => ({ remaining: 0, retryAfterMs: cost === 0 ? 0 : outageRetryMs }),
  take() {},
}

/** The size of the LRU cache of local buckets. */
const keysMax = 10_000

/** In-memory token buckets. They also stand in for windows, because an outage does not begin at a window's boundary. */
class LocalBuckets implements Fallback {
  readonly #perMs: number
  readonly #capacity: number
  readonly #buckets = new Map<string, { readonly left: number; readonly atMs: number }>()

  constructor(rate: Rate, processes: number) {
    this.#perMs = rate.rule.count / rate.rule.everyMs / processes
    this.#capacity = Math.max(1, capacityOf(rate) / processes)
  }

  peek(key: string, cost: number, nowMs: number): RateLeft {
    const left = this.#left(key, nowMs)
    const remaining = Math.floor(left)
    if (cost <= left) return { remaining, retryAfterMs: 0 }
    // The local share can never allow this cost, so the caller should retry when the store may be back.
    if (cost > this.#capacity) return { remaining, retryAfterMs: outageRetryMs }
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
