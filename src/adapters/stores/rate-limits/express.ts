/**
 * A store for express-rate-limit.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { HitCount } from '../../../core/ports/rate-store.ts'
import { hitCounters } from './counters.ts'

/** The `Store` of express-rate-limit. */
export interface ExpressRateLimitStore {
  /** Lets the library tell two limiters apart when it checks for double counting. */
  readonly prefix: string
  readonly localKeys: false
  /** Receives the length of the window from the middleware. */
  init(options: { readonly windowMs: number }): void
  /** Reads the hits of the current window without adding one. */
  get(key: string): Promise<{ totalHits: number; resetTime: Date } | undefined>
  /** Adds a hit, and reports the total and the end of the window. */
  increment(key: string): Promise<{ totalHits: number; resetTime: Date }>
  /** Takes back one hit. */
  decrement(key: string): Promise<void>
  /** Forgets the hits of the key. */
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
