/**
 * The behaviour of a limiter while its store is unreachable: fail open, fail closed, or allow each process a share.
 */

import { requireInteger, requireObject } from '../../options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../options/option-names.ts'
import type { RateAsk, RateLeft } from '../../ports/rate-store.ts'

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
  requireObject('options of localShare', options, ['processes'])
  requireInteger('processes', options.processes, 1, 10_000)
  const share: LocalShare = { outage: 'localShare', processes: options.processes }
  requireKnownOptions('localShare()', options, names)
  return share
}

/** The retry delay during an outage, both for callers and for probing the store. */
export const outageRetryMs = 1_000

/** The size of each LRU cache. */
const keysMax = 10_000

/**
 * Decides during an outage. Its token buckets also stand in for windows, because an outage does not begin at a window's boundary.
 * The blocks that this process knows hold under every policy.
 */
export class Fallback {
  readonly #outage: Outage
  readonly #buckets = new Map<string, { readonly used: number; readonly atMs: number }>()
  readonly #blockEndsMs = new Map<string, number>()

  constructor(outage: Outage) {
    this.#outage = outage
  }

  /**
   * What could be taken now, without taking it. If the store reports overload, `allow` also refuses calls, because more load would
   * make it worse.
   */
  peek(request: RateAsk, isOverloaded: boolean, nowMs: number): RateLeft {
    const { key, cost } = request
    const blockedMs = this.blockedMs(key, nowMs)
    if (blockedMs > 0) return { remaining: 0, retryAfterMs: blockedMs }
    if (typeof this.#outage === 'string') {
      const allowed = cost === 0 || (this.#outage === 'allow' && !isOverloaded)
      return { remaining: 0, retryAfterMs: allowed ? 0 : outageRetryMs }
    }
    const { capacity, perMs, used } = this.#share(request, this.#outage, nowMs)
    const left = capacity - used
    const remaining = Math.floor(left)
    if (cost <= left) return { remaining, retryAfterMs: 0 }
    // The local share can never allow this cost, so the caller should retry when the store may be back.
    if (cost > capacity) return { remaining, retryAfterMs: outageRetryMs }
    return { remaining, retryAfterMs: Math.ceil((cost - left) / perMs) }
  }

  /** A negative cost is a refund. */
  take(request: RateAsk, nowMs: number): void {
    if (typeof this.#outage === 'string' || request.cost === 0) return
    const used = this.#share(request, this.#outage, nowMs).used + request.cost
    setRecent(this.#buckets, request.key, { used, atMs: nowMs })
  }

  blockedMs(key: string, nowMs: number): number {
    return Math.max(0, Math.ceil((this.#blockEndsMs.get(key) ?? nowMs) - nowMs))
  }

  /** Records what the store has said of a key's block. */
  setBlock(key: string, endsMs: number | undefined): void {
    if (endsMs !== undefined) setRecent(this.#blockEndsMs, key, endsMs)
    else if (this.#blockEndsMs.size > 0) this.#blockEndsMs.delete(key)
  }

  reset(key: string): void {
    this.#buckets.delete(key)
    this.#blockEndsMs.delete(key)
  }

  #share(
    { key, count, everyMs, burst = count }: RateAsk,
    { processes }: LocalShare,
    nowMs: number,
  ) {
    const perMs = count / everyMs / processes
    const capacity = Math.max(1, burst / processes)
    const { used = 0, atMs = nowMs } = this.#buckets.get(key) ?? {}
    return { capacity, perMs, used: Math.max(0, Math.min(capacity, used) - (nowMs - atMs) * perMs) }
  }
}

function setRecent<Value>(cache: Map<string, Value>, key: string, value: Value): void {
  cache.delete(key)
  cache.set(key, value)
  if (cache.size > keysMax) cache.delete(cache.keys().next().value as string)
}
