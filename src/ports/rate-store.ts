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

  /**
   * Consumes from all these limits, or from none. Calls in one tick of the event loop are batched.
   * @param requests 1 to 20, with different keys.
   */
  take(requests: readonly RateAsk[]): Promise<RateAnswer>
}

export interface RateAsk extends RateRule {
  /** Identifies the limit and its subject, such as `checkout/user-7`. 1 to 400 characters. */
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
}

export interface RateCapabilities {
  /** Describes the failures that reset a limit. */
  readonly forgets: string
}
