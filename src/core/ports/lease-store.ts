/**
 * Grants time-limited ownership of a name, exclusive or shared with a fixed number of holders. Locks, semaphores and
 * elections are built on it.
 *
 * Guaranteed: by the store's clock, a name never has more unexpired leases than its requests allow. Each lease has a
 * larger fencing token than all earlier leases of that name, within `capabilities.fencing`. An attempt holds at most
 * one lease, however often it is repeated.
 * Not guaranteed: that a holder notices in time that its lease is gone. A process can be paused between checking and
 * acting, so the protected resource must reject old tokens.
 *
 * A refused caller may join a wait queue. It asks again when it is woken, or at the latest after `askAgainInMs`. A
 * process needs one entry for each name, however many of its tasks wait: `release(lease, next)` hands the name over
 * within the process in one round trip.
 *
 * No waiter starves: once the head of the wait queue is fair or has waited for over 100 ms, no later request overtakes it, not
 * even `release(lease, next)`. A free name is reserved for it, and it has `capabilities.turnMs` to ask again.
 *
 * Durations are whole milliseconds. Besides the errors that it names, a method throws only `UnavailableError` or
 * `StoreBusyError` (nothing happened), `OutcomeUnknownError` (it may have happened), `InvalidArgumentError` (out of
 * range, or a name used in two ways) or `ClosedError`.
 */
export interface LeaseStore {
  readonly capabilities: LeaseCapabilities

  /**
   * Acquires the name if its current leases allow it, without waiting. Repeating a request with the same `attemptId` returns
   * the original lease with its expiry unchanged, so a retry resolves an unknown outcome. After a release, use a new
   * `attemptId`.
   * @throws {LimitExceededError} the wait queue of this name is full.
   */
  acquire(request: LeaseRequest): Promise<LeaseAnswer>

  /**
   * Extends the lease to `ttlMs` from now, and never shortens it. The token stays the same. Where
   * `capabilities.ttlScope` is `session`, one heartbeat renews all leases of the process.
   * @throws {LeaseLostError} The lease expired or was taken over. Stop the protected work.
   */
  renew(lease: Lease, ttlMs: number): Promise<Lease>

  /**
   * Releases the lease if it is still held. Idempotent: it never frees a later lease. With `next`, a request for the
   * same name, it hands the name to another task of this process in the same round trip, under a new token, unless a
   * waiter is ahead. After an unknown outcome, repeat the release and then call `acquire(next)`.
   */
  release(lease: Lease, next?: LeaseRequest): Promise<Released>

  /**
   * Ends an attempt: removes it from the wait queue, and releases its lease if it has one. Idempotent. Call it
   * whenever a waiter gives up; it is not woken afterwards. A request that is still in flight can take the name later,
   * and then blocks it for at most one TTL.
   */
  withdraw(name: string, attemptId: string): Promise<void>

  /** Returns the current holders, newest first. It is for monitoring only, because the result may already be stale. */
  read(name: string): Promise<readonly LeaseInfo[]>

  /** For operators. Absent if the engine cannot scan its names, in which case features reject `list` and `evict`. */
  readonly inspection?: LeaseInspection

  /**
   * Called when a lock, semaphore or read-write lock opens. Absent if `capabilities` holds for every name.
   * @throws {CapabilityMissingError} the store keeps this name in a format that cannot serve the definition.
   */
  checkDefinition?(use: LeaseUse): void
}

/** How a feature is going to use its leases. */
export interface LeaseUse {
  /** The feature, such as `lock`, `semaphore` or `read-write`. */
  readonly kind: string
  /** The name that the user gave it. */
  readonly name: string
  /** Its options, as in `LockOptions`. */
  readonly options: { readonly fence?: boolean; readonly fair?: boolean }
}

export interface LeaseRequest {
  /** 1 to 512 characters, not only white space; compared exactly. */
  readonly name: string
  /**
   * How long the lease lasts without a heartbeat: from `capabilities.ttlMinMs` to 86_400_000 (one
   * day), rounded up by the store to what it can keep. No default: only the caller knows how long a
   * pause can be.
   */
  readonly ttlMs: number
  /** Names this attempt, 1 to 64 characters of `A-Z a-z 0-9 _ -`, unique (use `random.id`). */
  readonly attemptId: string
  /** A description of the caller for display, at most 200 characters. */
  readonly holder?: string
  /**
   * How many may hold the name at once, 1 (the default) to 1_000. All requests for a name must agree:
   * a store may refuse a name used in two ways, and never gives more than the smallest capacity asked.
   */
  readonly capacity?: number
  /**
   * `true` requests a read lease, which is shared with other readers, and `false` an exclusive write lease. `capacity` must be
   * absent. The wait queue is then always fair, so that no reader overtakes a waiting writer.
   */
  readonly shared?: boolean
  /** Joins or stays in the wait queue if the request is refused. Without it, the caller is not woken. */
  readonly line?: PlaceInLine
}

export interface PlaceInLine {
  /**
   * With `true`, the name is granted in FIFO order. With `false`, waiters are woken in order, but any caller may take
   * a free name, which is faster, until the head of the queue has waited for over 100 ms.
   */
  readonly fair: boolean
  /**
   * Called when this attempt should ask again. The call can be lost, late or spurious, and goes only to the head of
   * the wait queue. For a repeated request, the last callback counts.
   */
  wake(): void
}

export type LeaseAnswer =
  | { readonly lease: Lease }
  /**
   * The name is not available. Retry after `askAgainInMs` unless woken earlier. That is the earliest time at which the result
   * can change without a notification, or the poll interval of a store without notifications.
   */
  | { readonly lease?: undefined; readonly askAgainInMs: number }

export interface Released {
  /** `false`: the lease was already gone, and the protected work may have overlapped with another's. */
  readonly held: boolean
  /** The result of the request `next`. */
  readonly next?: LeaseAnswer
}

export interface Lease {
  readonly name: string
  /**
   * Grows with every lease of this name; below 2^63. Send it with each write that the lease protects.
   * Absent where `capabilities.fencing` is `none`. A name without history starts at or above the store's
   * wall time in milliseconds × 1,024, so that tokens also grow when one store replaces another. Below
   * 2^53 until the year 2248, so scripts that only know doubles keep it exact.
   */
  readonly token?: bigint
  readonly attemptId: string
  /** Local monotonic time, counted from before the request left, less the drift margin. */
  readonly validUntilMs: number
}

export interface LeaseInfo {
  readonly token?: bigint
  readonly holder: string
  /** 0 or more, by the store's clock. Absent if only the holder's session knows it. */
  readonly remainingMs?: number
  /** How long ago the lease was granted, by the store's clock. Absent if the store does not record it. */
  readonly heldMs?: number
}

/** An entry in the wait queue of a name. It stands for all waiting calls of one process. */
export interface LeaseWaiterInfo {
  /** The `holder` of its request. Absent if the store has not recorded it. */
  readonly holder?: string
  /** By the store's clock. Absent if the store has not recorded it. */
  readonly waitedMs?: number
}

export interface LeaseInspection {
  /**
   * Returns a page of the held names that start with `prefix`, in any order. A name that is held throughout appears at least
   * once. `after` is the `next` of the previous page, and an empty page may have a `next`. The engine scans all its names, not
   * only those that match.
   */
  list(
    prefix: string,
    page?: { readonly after?: string },
  ): Promise<{ readonly names: readonly string[]; readonly next?: string }>

  /**
   * Takes the name from all its holders, which find out by `LeaseLostError` or at their fence. The wait queue is kept,
   * and its head is woken.
   * @returns `false` if the name was free.
   */
  evict(name: string): Promise<boolean>

  /** Returns the wait queue of the name, head first. Absent if the store has none. */
  waiters?(name: string): Promise<readonly LeaseWaiterInfo[]>
}

export interface LeaseCapabilities {
  /**
   * `strict`: tokens grow over every restart and failover. `until-failover`: a failover that loses the
   * last writes can repeat them if the clocks of the machines differ by more than it took. `none`: no tokens.
   */
  readonly fencing: 'strict' | 'until-failover' | 'none'
  /**
   * What keeps an entry in the wait queue: the `session` of the process, or a lease that is renewed by asking again
   * (`leased`). With `none` there is no wait queue, and the first request after a release wins.
   */
  readonly line: 'session' | 'leased' | 'none'
  /** How long a crashed process at the head of the wait queue can block a free name. */
  readonly turnMs: number
  /**
   * Whether the store itself stops requests from overtaking a long waiter. If not, a process
   * that keeps a name busy pauses briefly every 100 ms, so that others can take it. Default: `false`.
   */
  readonly preventsStarvation?: boolean
  /**
   * Whether leases expire individually or with their session. With `session`, a lease that is no longer renewed lasts as long
   * as its process, so always release it.
   */
  readonly ttlScope: 'lease' | 'session'
  readonly ttlMinMs: number
  /** Times to live are rounded up to a multiple of this. */
  readonly ttlStepMs: number
  /** 1 if the store does not support semaphores. */
  readonly capacityMax: number
  readonly shared: boolean
  /** Which events can make the store lose a lease before it expires. */
  readonly forgets: 'never' | 'on-failover' | 'on-restart' | 'at-any-time'
  /** Describes these capabilities and the settings that they depend on, for the documentation. */
  readonly notes: string
}

/** How long the head of a wait queue may be overtaken if it is not fair. Must agree with the lease routines in SQL. */
export const overtakingMsMax: number = 100

/** The fraction of a TTL that is subtracted from the local deadline to allow for clock drift. */
export const leaseDriftMargin: number = 0.01
