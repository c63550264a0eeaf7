/**
 * CacheStore keeps copies for a while, and gives one caller at a time the right to fill a key: the leases of Nishtala et
 * al., "Scaling Memcache at Facebook" (NSDI 2013).
 *
 * Guaranteed: `drop` and `put` take back every earlier right of their keys. So a reader that loaded before a change cannot
 * put the old value back after it.
 * Not guaranteed: that anything stays. An engine may evict a value or a right at any time.
 *
 * A `space` has 1 to 100 characters and a `key` 1 to 512. Every method throws `UnavailableError` or `StoreBusyError`
 * (nothing happened), `OutcomeUnknownError` (it may have happened), `InvalidArgumentError` or `ClosedError`.
 */
export interface CacheStore {
  readonly capabilities: CacheCapabilities

  /**
   * Without a claim it only looks; the looks of one turn of the event loop travel together. After `OutcomeUnknownError` a
   * claimed right may stay taken, by nobody, for its `ttlMs`.
   */
  read(space: string, key: string, claim?: CacheClaim): Promise<CacheAnswer>

  /**
   * Stores the value and ends the right. Watchers do not hear of it.
   * @param retainMs 1 to 2_592_000_000 (30 days).
   * @returns `false` if the right was taken back or used: nothing was stored. An expired right may be refused, too.
   */
  fill(right: FillRight, value: string, retainMs: number): Promise<boolean>

  /** Gives up a right, so that the next caller need not wait for its end. Safe to repeat. */
  release(right: FillRight): Promise<void>

  /** Stores the value whatever is there. */
  put(space: string, key: string, value: string, retainMs: number): Promise<void>

  /** Deletes 1 to 100 keys, each in a step of its own. Safe to repeat. */
  drop(space: string, keys: readonly string[]): Promise<void>

  /**
   * Reports the keys of every `drop` and `put`, this process's too. Reports `all` when it has begun to follow, after any
   * gap, and every few seconds while the engine is out of reach. The callback must not throw.
   * @returns stops.
   */
  watch(space: string, changed: (keys: readonly string[] | 'all') => void): () => void
}

/** Asks for the right to fill. It is given if nobody has it, and there is no value with more than `staleMs` left. */
export interface CacheClaim {
  /** How long after my death may somebody else fill? 1 to 86_400_000. */
  readonly ttlMs: number
  /** 0 to 2_592_000_000. */
  readonly staleMs: number
}

export interface CacheAnswer {
  readonly value?: string | undefined
  /** How much longer the value is kept, by the engine's clock. 0 without a value. */
  readonly leftMs: number
  readonly right?: FillRight | undefined
}

/** Good only at the store that gave it. */
export interface FillRight {
  readonly space: string
  readonly key: string
  readonly token: string
}

export interface CacheCapabilities {
  /** In UTF-8. A value is valid Unicode without U+0000. */
  readonly valueMaxBytes: number
  /** Times are kept to this many milliseconds. A right may last two steps longer than asked. */
  readonly stepMs: number
  /** Watchers look this often, and sooner where the engine has change notifications. */
  readonly watchEveryMs: number
  /** What can bring a dropped value back, until its time is over. */
  readonly revives: 'never' | 'on-failover-or-restart' | 'on-power-cut'
}
