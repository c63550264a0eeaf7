/**
 * A storage for @nestjs/throttler.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { hitCounters } from './counters.ts'

/** The storage interface of `@nestjs/throttler`. It takes milliseconds and returns seconds. */
export interface ThrottlerStorage {
  /** Adds a hit, and reports the total and whether the key is blocked. */
  increment(
    key: string,
    ttl: number,
    limit: number,
    blockDuration: number,
    throttlerName: string,
  ): Promise<{
    totalHits: number
    timeToExpire: number
    isBlocked: boolean
    timeToBlockExpire: number
  }>
}

/**
 * Creates a storage for `@nestjs/throttler` that counts across all processes. A window starts at its first hit, and the count
 * starts again after a block.
 * @param name 1 to 60 characters. Stores of one name share their counts.
 *
 * @example
 * const options = { throttlers: [{ ttl: 60_000, limit: 100 }], storage: throttlerStorage(node, 'api') }
 */
export function throttlerStorage(node: HoldfastNode, name: string): ThrottlerStorage {
  const countersOf = hitCounters(node, name)
  return {
    async increment(key, ttl, limit, blockDuration, throttlerName) {
      const penalty =
        blockDuration > 0 ? ({ kind: 'freeze', limit, forMs: blockDuration } as const) : undefined
      const { hits, ttlMs, windowLeftMs } = await countersOf('nestjs', throttlerName).hit(
        key,
        ttl,
        penalty,
      )
      const isFrozen = windowLeftMs !== undefined
      const isBlocked = isFrozen || hits > limit
      // As in Nest's memory storage, hits expire during a long block, and rejected ones do not add up.
      const liveHits = windowLeftMs === 0 ? 0 : hits
      return {
        totalHits: isBlocked && !isFrozen ? Math.floor(limit) + 1 : liveHits,
        timeToExpire: Math.ceil((isFrozen ? windowLeftMs || ttl : ttlMs) / 1_000),
        isBlocked,
        timeToBlockExpire: isBlocked ? Math.ceil(ttlMs / 1_000) : 0,
      }
    },
  }
}
