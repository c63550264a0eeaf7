/**
 * A store for @fastify/rate-limit.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { HitCount } from '../../../core/ports/rate-store.ts'
import { type Counters, hitCounters } from './counters.ts'

type Callback = (error: Error | null, result?: { current: number; ttl: number }) => void

/** The store interface of `@fastify/rate-limit`. */
export interface FastifyRateLimitStore {
  /** Adds a hit, and reports the total and the end of the window. */
  incr(key: string, callback: Callback, timeWindow?: number, max?: number): void
  /** Reads the hits of the current window without adding one. */
  read(key: string, callback: Callback): void
  /** Takes back one hit. */
  decr(key: string, callback: Callback): void
  /** Returns the store for a route that has its own limit. */
  child(options: object): FastifyRateLimitStore
}

/** What the plugin passes, which differs from its declared types. */
interface Settings {
  readonly timeWindow?: unknown
  readonly max?: unknown
  readonly continueExceeding?: boolean
  readonly exponentialBackoff?: boolean
  readonly routeInfo?: { readonly method?: unknown; readonly url?: string }
}

/**
 * Creates a store class for `@fastify/rate-limit` that counts across all processes. A route with its own settings has its own counts.
 * @param name 1 to 60 characters. Stores of one name share their counts.
 *
 * @example
 * const options = { max: 100, timeWindow: 60_000, store: fastifyRateLimitStore(node, 'api') }
 */
export function fastifyRateLimitStore(
  node: HoldfastNode,
  name: string,
): new (
  options: object,
) => FastifyRateLimitStore {
  const countersOf = hitCounters(node, name)
  return class Store implements FastifyRateLimitStore {
    readonly #settings: Settings
    readonly #counters: Counters

    constructor(settings: Settings = {}) {
      this.#settings = settings
      this.#counters = countersOf('fastify', ...scopeOf(settings))
    }

    incr(
      key: string,
      callback: Callback,
      timeWindow = Number(this.#settings.timeWindow),
      max = Number(this.#settings.max),
    ): void {
      const { continueExceeding, exponentialBackoff } = this.#settings
      const penalty = {
        kind: continueExceeding ? 'restart' : 'double',
        limit: max,
        forMs: timeWindow,
      } as const
      const hasPenalty = continueExceeding || exponentialBackoff
      respond(this.#counters.hit(key, timeWindow, hasPenalty ? penalty : undefined), callback)
    }

    read(key: string, callback: Callback): void {
      respond(this.#counters.apply('read', key), callback)
    }

    decr(key: string, callback: Callback): void {
      respond(this.#counters.apply('undo', key), callback)
    }

    child(settings: Settings): FastifyRateLimitStore {
      return new Store(settings)
    }
  }
}

/** A limiter from `createRateLimit` or `rateLimit` has no route, so only its numbers identify it in every process. */
function scopeOf({ routeInfo, max, timeWindow }: Settings): unknown[] {
  if (routeInfo === undefined) return []
  return routeInfo.url === undefined ? [max, timeWindow] : [routeInfo.method, routeInfo.url]
}

function respond(count: Promise<HitCount>, callback: Callback): void {
  count.then(({ hits, ttlMs }) => callback(null, { current: hits, ttl: ttlMs }), callback)
}
