/**
 * The public types of `limiter()`.
 */
import type { Waiting } from '../../ports/node.ts'
import type { Outage } from './outage.ts'
import type { Rate } from './rate.ts'

export interface LimiterOptions {
  /** The algorithm and its limit: `tokenBucket`, `leakyBucket`, `slidingWindow` or `fixedWindow`. */
  readonly rate: Rate
  /**
   * What happens while the engine is unavailable: `'allow'` (fail open), `'refuse'` (fail closed) or `localShare(…)`.
   */
  readonly outage: Outage
}

export interface Allowance {
  /** Whether the call is within the limit. A rejected call consumes nothing. */
  readonly allowed: boolean
  /** How much could be taken now. For several limits, the smallest value. */
  readonly remaining: number
  /** The time until the same cost would be allowed, if no other caller takes it first. 0 if it was allowed. */
  readonly retryAfterMs: number
  /** `false` if the engine was unavailable and `outage` decided, or if this process refused the call in a flood. */
  readonly counted: boolean
  /** The `rate` that was passed to `take`, for `rateLimitHeaders`. */
  readonly rate?: Rate
}

export interface TakeOptions {
  /**
   * How much the call consumes, from 0 to `burst` (or `count` for windows). 0 reads without consuming.
   * @defaultValue 1
   */
  readonly cost?: number
  /**
   * The rate for this call, such as that of the user's plan. A key has one count, which carries over when its rate changes.
   * @defaultValue the limiter's rate
   */
  readonly rate?: Rate | undefined
}

/** One limit of `takeAll`, or one quota of a job. */
export type LimitEntry = readonly [limiter: Limiter, key: string, options?: TakeOptions]

export interface BlockOptions {
  /** How long the block lasts, from 1 ms to 100 years. */
  readonly forMs: number
}

export interface WaitOptions extends TakeOptions, Waiting {
  /**
   * The longest wait. A request to the engine is still awaited, and `outage` decides after a second of silence. 0 to 86_400_000.
   * @defaultValue until `signal` aborts
   */
  readonly waitMs?: number
}

export interface Limiter {
  readonly name: string
  /** The rate in effect, which a dynamic rule may have changed. */
  readonly rate: Rate
  /**
   * Consumes from the limit if it allows the cost, without waiting.
   * @param key identifies who is limited, such as a user id. 1 to 200 characters.
   */
  take(key: string, options?: TakeOptions): Promise<Allowance>
  /**
   * Waits until the limit allows the cost, and consumes it. Callers of one key in one process are served in FIFO order.
   * @throws `limit-exceeded`: `waitMs` would not be enough, or 10_000 calls are already waiting and this key has the most.
   */
  wait(key: string, options?: WaitOptions): Promise<void>
  /**
   * Gives back what an allowed call consumed, up to the capacity. Pass that call's `cost` and `rate`. It does not end a block.
   * @returns `counted` is `false` if the engine was unavailable. It may still have applied the refund, so do not repeat it.
   */
  refund(key: string, options?: TakeOptions): Promise<{ readonly counted: boolean }>
  /**
   * Restores the full capacity of a key, and ends its block.
   * @throws if the engine is unavailable, whatever `outage` says.
   */
  reset(key: string): Promise<void>
  /**
   * Rejects every call of a key for `forMs`, or until `reset`. It never shortens an earlier block.
   * @throws if the engine is unavailable, whatever `outage` says.
   */
  block(key: string, options: BlockOptions): Promise<void>
}
