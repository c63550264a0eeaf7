/**
 * A store for express-rate-limit.
 */
import type { HoldfastNode } from '../../../ports/node.ts'
import type { HitCount } from '../../../ports/rate-store.ts'
import { hitCounters } from './counters.ts'

/** The `Store` of express-rate-limit. */
export interface ExpressRateLimitStore {
  /** Lets the library tell two limiters apart when it checks for double counting. */
  readonly prefix: string
  readonly localKeys: false
  init(options: { readonly windowMs: number }): void
  get(key: string): Promise<{ totalHits: number; resetTime: Date } | undefined>
  increment(key: string): Promise<{ totalHits: number; resetTime: Date }>
  decrement(key: string): Promise<void>
  resetKey(key: string): Promise<void>
}

/**
 * Creates a store for express-rate-limit that counts across all processes.
 * @param name 1 to 60 characters. Give each limiter its own, because stores of one name share their counts.
 *
 * @example
 * const options = { windowMs: 60_000, limit: 100, store: expressRateLimitStore(node, 'api') }
 */
export function expressRateLimitStore(node: HoldfastNode, name: string): ExpressRateLimitStore {
  const counters = hitCounters(node, name)('express')
  const toInfo = ({ hits, ttlMs }: HitCount) => ({
    totalHits: hits,
    resetTime: new Date(node.runtime.clock.wallMs() + ttlMs),
  })
  let windowMs = 60_000
  return {
    prefix: JSON.stringify([node.namespace, name]),
    localKeys: false,
    init(options) {
      windowMs = options.windowMs
    },
    async get(key) {
      const count = await counters.apply('read', key)
      return count.ttlMs > 0 ? toInfo(count) : undefined
    },
    increment: (key) => counters.hit(key, windowMs).then(toInfo),
    decrement: async (key) => void (await counters.apply('undo', key)),
    resetKey: async (key) => void (await counters.apply('clear', key)),
  }
}
