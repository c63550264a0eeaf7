/**
 * The shared state of rate limiters, with one clock for all processes.
 *
 * Guaranteed:
 * - A request against several limits is atomic: it consumes from all of them or from none.
 * - In any period of length `t`, a `bucket` grants at most `burst + count · t / everyMs`.
 * - A denied request is granted after `retryAfterMs`, unless another caller has used the capacity by then.
 *
 * Not guaranteed:
 * - That usage survives a crash of the engine. A limit then resets.
 * - That a `fixed-window` grants less than twice its `count` around a window boundary.
 *
 * Limits need no declaration or cleanup, because a fully refilled limit uses no storage. Errors are as in `QueueStore`. After
 * `OutcomeUnknownError`, the capacity may have been consumed.
 */
export interface RateStore {
  readonly capabilities: RateCapabilities

  /** Creates the tables that the first call would otherwise create within its time limit. */
  prepare?(): Promise<void>

  /**
   * A number that grows whenever a request is answered while others wait in this process for a connection. It tells a backlog
   * from a server that is down.
   */
  queueProgress?(): number

  /**
   * Consumes from all these limits, or from none. Calls in one tick of the event loop are batched.
   * @param requests 1 to 20, with different keys.
   */
  take(requests: readonly RateAsk[]): Promise<RateAnswer>

  /** Changes one limit atomically. A later `take` of the same process sees the change, even if it was not awaited. */
  change?(change: RateChange): Promise<void>

  /** Changes or reads a hit counter atomically. Counters are separate from limits, and also count rejected calls. */
  count?(request: HitRequest): Promise<HitCount>
}

/**
 * - `refund` lowers the usage by `cost`, but not below zero.
 * - `block` denies every request for `forMs`, 1 to 100 years. It never shortens a block.
 * - `reset` deletes the usage and the block.
 */
export type RateChange =
  | ({ readonly kind: 'refund' } & RateAsk)
  | { readonly kind: 'block'; readonly key: string; readonly forMs: number }
  | { readonly kind: 'reset'; readonly key: string }

/** A counter expires `windowMs` after its first hit, 0 to 100 years. `undo` subtracts a hit, but not below zero. */
export type HitRequest =
  | {
      readonly kind: 'hit'
      readonly key: string
      readonly windowMs: number
      readonly penalty?: HitPenalty | undefined
    }
  | { readonly kind: 'undo' | 'read' | 'clear'; readonly key: string }

/**
 * A hit above `limit` makes the counter expire after `forMs`.
 * - `restart`: each such hit does.
 * - `double`: each such hit does, and the time doubles with each, up to 100 years.
 * - `freeze`: the first does, and later hits change nothing.
 */
export interface HitPenalty {
  readonly kind: 'restart' | 'double' | 'freeze'
  readonly limit: number
  readonly forMs: number
}

/** A counter after a request. Both numbers are 0 if there is none. */
export interface HitCount {
  readonly hits: number
  readonly ttlMs: number
  /** Only for a frozen counter: what is left of its original window. */
  readonly windowLeftMs?: number
}

/** 100 years. The SQL of the engines has the same value. */
export const rateDurationMaxMs = 3_153_600_000_000

export interface RateAsk extends RateRule {
  /** Identifies the limit and its subject, such as `checkout/user-7`. 1 to 400 characters. The prefixes `%b/` and `%h/` are reserved. */
  readonly key: string
  /** From 0 to the capacity of the limit. A cost of 0 only reads it. */
  readonly cost: number
}

/**
 * The algorithm and rate of a limit. If the rule of a key changes, its usage carries over, up to the new capacity.
 * - `bucket` is a token bucket that holds `burst` tokens. With a `burst` of 1 it spaces requests evenly, like a leaky bucket.
 * - `fixed-window` allows `count` in each aligned window of `everyMs`.
 * - `sliding-window` also counts the part of the previous window that lies within the last `everyMs`, assuming that its
 *   requests were spread evenly.
 */
export interface RateRule {
  readonly algorithm: 'bucket' | 'fixed-window' | 'sliding-window'
  /** The number allowed per `everyMs`, 1 to 1_000_000. */
  readonly count: number
  /** 1 to 2_592_000_000 (30 days). */
  readonly everyMs: number
  /** The capacity of a `bucket`, 1 to 1_000_000. Default `count`. */
  readonly burst?: number
}

export interface RateAnswer {
  readonly allowed: boolean
  /** In the order of the requests. */
  readonly limits: readonly RateLeft[]
}

export interface RateLeft {
  /** The capacity that is available now. */
  readonly remaining: number
  /** How long until this limit alone would allow the request, or 0 if it does now. */
  readonly retryAfterMs: number
  /** What is left of the key's block, if it has one. */
  readonly blockedMs?: number
}

export interface RateCapabilities {
  /** Describes the failures that reset a limit. */
  readonly forgets: string
}
