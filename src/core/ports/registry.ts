/**
 * Lists the running processes. Each entry belongs to the session of a process, and disappears when its heartbeats stop. Other
 * processes can watch the entries.
 *
 * Guaranteed:
 * - An entry disappears at most `capabilities.noticeMs` after its session ends by the store's clock.
 * - Only the session that created an entry can change or remove it, so an old incarnation cannot deregister a new one.
 * - A watch eventually shows the current entries.
 *
 * Not guaranteed:
 * - That a listed process is alive, or that a live one is listed.
 * - That a watch shows every change, or why an entry is gone. A process that leaves gracefully says so in its entry first.
 *
 * State that must outlive its process belongs in `RecordStore`. Errors are as in `LeaseStore`.
 */
export interface Registry {
  readonly capabilities: RegistryCapabilities

  /** Starts a session and keeps it alive until `close` or loss. A process needs one. */
  openSession(options: SessionOptions): Promise<Session>

  /** The entries whose keys start with `prefix`, in no order; at most 10_000. */
  list(prefix: string): Promise<readonly RegistryEntry[]>

  /**
   * Yields the current entries and then their changes, and ends normally when `signal` aborts. If the registry is unavailable,
   * it reports that, retries, and continues with a new snapshot. Changes are coalesced for a slow reader.
   * @param silentAfterMs asks the registry this often, and reports `silence` when a request has taken this long. Default: when it fails.
   */
  watch(prefix: string, signal: AbortSignal, silentAfterMs?: number): AsyncIterable<RegistryNews>
}

export type RegistryNews =
  /** All entries, which replace the previous state. It comes first, and again after every gap. */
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
  /** A description for display, at most 200 characters. */
  readonly owner: string
}

/** The operations of a session take effect in call order. */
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
