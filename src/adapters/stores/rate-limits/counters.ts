/**
 * The hit counters behind the stores for rate limit libraries, which accept any key and any number.
 */
import { createHash } from 'node:crypto'
import { requireNode, requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  type HitCount,
  type HitPenalty,
  rateDurationMaxMs,
} from '../../../core/ports/rate-store.ts'
import { getRates } from '../../../core/resilience/limiter/guarded-rates.ts'

export interface Counters {
  hit(key: string, windowMs: number, penalty?: HitPenalty): Promise<HitCount>
  apply(kind: 'undo' | 'read' | 'clear', key: string): Promise<HitCount>
}

/** @returns the counters of a scope, such as a route. */
export function hitCounters(node: HoldfastNode, name: string): (...scope: unknown[]) => Counters {
  requireNode(node)
  requireText('name of the rate limit store', name, 60)
  const rates = getRates(node)
  return (...scope) => {
    const prefix = JSON.stringify([name, ...scope])
    /** JSON escapes NUL and lone surrogates. A key generator may also return a number or `undefined`. */
    function storedKey(key: string): string {
      const text = prefix + JSON.stringify(`${key}`)
      return text.length <= 200 ? text : createHash('sha256').update(text).digest('base64url')
    }
    return {
      hit: async (key, windowMs, penalty) =>
        await rates.count(prefix, {
          kind: 'hit',
          key: storedKey(key),
          windowMs: toDurationMs(windowMs),
          penalty: penalty && {
            kind: penalty.kind,
            limit: Math.max(0, Math.min(Number.MAX_SAFE_INTEGER, Math.floor(penalty.limit))),
            forMs: toDurationMs(penalty.forMs),
          },
        }),
      apply: async (kind, key) => rates.count(prefix, { kind, key: storedKey(key) }),
    }
  }
}

const toDurationMs = (durationMs: number): number =>
  Math.min(rateDurationMaxMs, Math.ceil(durationMs))
