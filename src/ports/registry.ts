/**
 * Lists the running processes: entries bound to the session of a process, which vanish when the
 * process stops sending heartbeats, and watches that notify the others.
 *
 * Guaranteed: an entry vanishes at the latest when its session ends by the store's clock, plus
 * `capabilities.noticeMs`; only the session that made an entry can change or remove it, so a late
 * deregistration of an old incarnation cannot remove the new one's entry; a watch ends up showing what
 * is there.
 * Not guaranteed: that a listed process still lives, or that a living one is listed; that a watch shows
 * every change. It shows states: what did not last may be skipped, and why something is gone is not
 * said. A process that leaves on purpose writes so into its entry first.
 * What must outlive its process, such as configuration or the map of shards, is a record in `RecordStore`.
 *
 * Errors as in `LeaseStore`.
 */
export interface Registry {
  readonly capabilities: RegistryCapabilities

  /** Starts a session and keeps it alive until `close` or loss. A process needs one. */
  openSession(options: SessionOptions): Promise<Session>

  /** The entries whose keys start with `prefix`, in no order; at most 10_000. */
  list(prefix: string): Promise<readonly RegistryEntry[]>

  /**
   * What is there and how it changes, until `signal` aborts; then it ends without error. Never throws
   * because the registry is unavailable: it reports that, retries, and continues with a new snapshot.
   * A slow reader gets fewer, larger changes, never a longer queue.
   */
  watch(prefix: string, signal: AbortSignal): AsyncIterable<RegistryNews>
}

export type RegistryNews =
  /** All there is: replace what you had. First of all, and after every gap. */
  | { readonly kind: 'snapshot'; readonly entries: readonly RegistryEntry[] }
  /** The present state of the keys that changed; each key at most once. */
  | {
      readonly kind: 'changes'
      readonly put: readonly RegistryEntry[]
      readonly gone: readonly string[]
    }
  /** The registry is unavailable, so the last state may be stale. A snapshot follows when it recovers. */
  | { readonly kind: 'silence' }

export interface SessionOptions {
  /** How long after the last heartbeat the entries vanish. `capabilities.ttlMinMs` to 3_600_000. */
  readonly ttlMs: number
  /** For people; at most 200 characters. */
  readonly owner: string
}

/** What a session is asked to do takes effect in the order in which it was asked. */
export interface Session {
  readonly id: string
  /** Grows with every session of this registry, also when one store replaces another. */
  readonly incarnation: bigint
  /**
   * Aborts when the session is over or its local deadline has passed: act as if all its entries are
   * gone. The reason is a `LeaseLostError`, or a `ClosedError` after `close`. Open another and register
   * again.
   */
  readonly lost: AbortSignal
  /**
   * Writes the entry, or replaces this session's own. After an unknown outcome, do it again.
   * @param key 1 to 512 characters. @param value at most 16_384 characters.
   * @returns `false` if another living session owns the key.
   * @throws {LeaseLostError} the session is over.
   */
  register(key: string, value: string): Promise<boolean>
  /** Removes the entry if this session made it. Safe to repeat. @returns `false` if it did not. */
  deregister(key: string): Promise<boolean>
  /** Removes all entries of the session at once. Safe to repeat. */
  close(): Promise<void>
}

export interface RegistryEntry {
  readonly key: string
  readonly value: string
  /** The incarnation of the session that made it. */
  readonly incarnation: bigint
}

export interface RegistryCapabilities {
  readonly ttlMinMs: number
  /** How long after the end of a session a watch can go on showing its entries. */
  readonly noticeMs: number
  /** CP: refuses while the store cannot decide. AP: may answer with what it last knew. */
  readonly consistency: 'CP' | 'AP'
  readonly notes: string
}
