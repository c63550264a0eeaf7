/**
 * Stores cached values, and gives one caller at a time a lease to fill a key, as in Nishtala et al., "Scaling Memcache
 * at Facebook" (NSDI 2013).
 *
 * Guaranteed: `drop` and `put` revoke every earlier lease of their keys, so a reader that loaded before a change
 * cannot store the old value after it.
 * Not guaranteed: that anything stays. An engine may evict a value or a lease at any time.
 *
 * A `space` has 1 to 100 characters and a `key` 1 to 512. Every method throws `UnavailableError` or `StoreBusyError`
 * (nothing happened), `OutcomeUnknownError` (it may have happened), `InvalidArgumentError` or `ClosedError`.
 */
export interface CacheStore {
  readonly capabilities: CacheCapabilities

  /**
   * Reads a key, and with `claim` asks for the lease to fill it. The calls of one turn of the event loop may be
   * batched. After `OutcomeUnknownError`, a claimed lease may block the key for its `ttlMs`.
   */
  read(space: string, key: string, claim?: CacheClaim): Promise<CacheAnswer>

  /**
   * Stores the value and ends the lease. Watchers are not notified.
   * @param retainMs 1 to 2_592_000_000 (30 days).
   * @returns `false` if the lease was revoked or already used, and nothing was stored. An expired lease may be
   * refused, too.
   */
  fill(lease: FillRight, value: string, retainMs: number): Promise<boolean>

  /** Releases a lease, so that the next caller need not wait for its expiry. Idempotent. */
  release(lease: FillRight): Promise<void>

  /** Stores the value unconditionally. */
  put(space: string, key: string, value: string, retainMs: number): Promise<void>

  /**
   * Deletes 1 to 100 keys, not necessarily atomically. Idempotent.
   * @param onDropped with the capability `reportsDrops`, is told what each key held.
   */
  drop(
    space: string,
    keys: readonly string[],
    onDropped?: (key: string, old: CacheAnswer) => void,
  ): Promise<void>

  /**
   * Reports the keys of every `drop` and `put`, including those of this process. It reports `all` when the watch starts, after
   * any gap, and every few seconds while the engine is unavailable. The callback must not throw.
   * @param polls a store may report an unavailable engine here instead of with `all`.
   * @returns a function that stops the watch.
   */
  watch(
    space: string,
    onChange: (keys: readonly string[] | 'all') => void,
    polls?: CachePolls,
  ): () => void

  /** The servers that can fail separately, as far as they are known. Their names are shown to operators, and hold no secrets. */
  servers?(): readonly string[]

  /** Which of the `servers` has a key, if that is known. The empty key stands for the change log of the space. */
  serverOf?(space: string, key: string): string | undefined

  /**
   * A number that grows whenever a request is answered while others wait in this process for a connection. It tells a backlog
   * from a server that is down.
   */
  queueProgress?(): number

  /** Creates tables, which can take longer than a cache allows for a call. The other methods do not require it. Idempotent. */
  prepare?(): Promise<void>

  /** Reads 1 to 1_000 keys in one round trip, and answers in their order. */
  readAll?(space: string, keys: readonly string[]): Promise<readonly CacheAnswer[]>

  /**
   * Returns the keys of every `drop` and `put` that began after a position was returned and has completed, or `all` if they
   * are not known. Without `after`, it only returns the current position.
   */
  changes?(space: string, after: string | undefined): Promise<CacheChanges>

  /** Deletes all keys of a space and revokes their leases, not atomically. Watchers hear `all`. */
  clear?(space: string): Promise<void>

  /** Evicts the values beyond the limits, those that expire soonest first. Absent if the engine limits its own size. */
  trim?(space: string, limits: CacheLimits): Promise<void>

  /**
   * Deletes a batch of expired entries, of any space. Absent if the engine does that itself.
   * @returns whether more may be left.
   */
  sweep?(): Promise<boolean>
}

/** Tells a watcher how current it is. One poll runs at a time. */
export interface CachePolls {
  /** A poll is about to be sent. */
  began(): void
  /** The changes from before that poll have been reported. */
  succeeded(): void
  /** The engine did not answer. The next successful poll reports the missed changes, or `all`. */
  failed(): void
}

export interface CacheChanges {
  readonly position: string
  readonly keys: readonly string[] | 'all'
}

export interface CacheLimits {
  readonly entriesMax: number
  /** Keys with this prefix count against `prefixedMax` instead. */
  readonly prefix: string
  readonly prefixedMax: number
}

/** Asks for the lease to fill a key. It is granted if it is free and no value has more than `staleMs` left. */
export interface CacheClaim {
  /** How long the lease blocks other loaders if its holder crashes, 1 to 86_400_000. */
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

/** A lease to fill a key. It is valid only at the store that granted it. */
export interface FillRight {
  readonly space: string
  readonly key: string
  readonly token: string
  /**
   * The fill keeps a part of the old value. An engine whose `clear` can delete a value and leave its lease must refuse the fill
   * if the value is gone.
   */
  readonly needsValue?: true
}

export interface CacheCapabilities {
  /** In UTF-8. A value is valid Unicode without U+0000. */
  readonly valueMaxBytes: number
  /** The resolution of times. A lease may last two steps longer than requested. */
  readonly stepMs: number
  /** The poll interval of watchers. They react sooner where the engine has change notifications. */
  readonly watchEveryMs: number
  /** Which failures can bring a deleted value back before its expiry. */
  readonly revives: 'never' | 'on-failover-or-restart' | 'on-power-cut'
  /** Whether `drop` calls `onDropped`. */
  readonly reportsDrops?: boolean
  /** Deletions of tags have no log of their own in this store, although it has `changes`. All processes must agree on this. */
  readonly lackedChanges?: boolean
}
