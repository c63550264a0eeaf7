/**
 * RateStore counts what was taken in a time, by one clock for all processes: the basis of rate limiters.
 *
 * Guaranteed: a question about several limits is answered for all of them in one step: either each gives, or none has
 * lost anything. Over any time of length `t`, a `bucket` gives at most `burst + count · t / everyMs`. What was refused is
 * granted after `retryAfterMs`, if no other caller has taken it by then.
 * Not guaranteed: that what was taken is remembered across a crash of the engine. A limit then resets. Nor that a
 * `fixed-window` gives less than twice its `count` around a window boundary: that is its price for being simple.
 *
 * There is nothing to declare, and nothing to clean up: a limit that is full again uses no storage.
 * Errors as in `QueueStore`. After `OutcomeUnknownError` it may have been taken.
 */
export interface RateStore {
  readonly capabilities: RateCapabilities

  /**
   * Takes from all these limits, or from none. Calls made in one turn of the event loop travel together.
   * @param asks 1 to 20, with different keys.
   */
  take(asks: readonly RateAsk[]): Promise<RateAnswer>
}

export interface RateAsk extends RateRule {
  /** Who is limited by what: `checkout/user-7`. 1 to 400 characters. */
  readonly key: string
  /** 0 to what the limit can give at once. 0 only looks. */
  readonly cost: number
}

/**
 * `bucket`: refilled steadily, holds `burst`. With a `burst` of 1 it spaces out what passes, as a leaky bucket does.
 * `fixed-window`: `count` in each stretch of `everyMs`, which all begin at the same moment.
 * `sliding-window`: the same, with the share of the last stretch that lies less than `everyMs` back. It assumes that
 * this was spread evenly.
 *
 * Another rule under the same key goes on from what was taken, up to its own capacity.
 */
export interface RateRule {
  readonly algorithm: 'bucket' | 'fixed-window' | 'sliding-window'
  /** So many per `everyMs`. 1 to 1_000_000. */
  readonly count: number
  /** 1 to 2_592_000_000 (30 days). */
  readonly everyMs: number
  /** Of a `bucket`: so many at once, after a rest. 1 to 1_000_000. Default `count`. */
  readonly burst?: number
}

export interface RateAnswer {
  readonly allowed: boolean
  /** In the order of the question. */
  readonly limits: readonly RateLeft[]
}

export interface RateLeft {
  /** So many could be taken now. */
  readonly remaining: number
  /** When this limit alone would give what was asked for. 0: now. */
  readonly retryAfterMs: number
}

export interface RateCapabilities {
  /** Describes the failures that reset a limit. */
  readonly forgets: string
}
