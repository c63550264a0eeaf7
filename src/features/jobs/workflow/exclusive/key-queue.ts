/**
 * The holders and waiters of one key, built by applying the entries of its log in order. Each entry takes constant time.
 */

export interface RunAddress {
  readonly workflow: string
  readonly id: string
}

export interface KeyRequest extends RunAddress {
  readonly ticket: string
  readonly permits: number
  readonly dueAtMs?: number | undefined
}

/** Tickets. `dropped`: their runs have ended, or no longer have them. */
export interface Decision {
  readonly granted: readonly string[]
  readonly refused: readonly string[]
  readonly dropped: readonly string[]
}

/** When the arbiter next compares the holders with their runs. */
export interface CheckPlan {
  readonly atMs: number
  readonly everyMs: number
  /** The ticket of the first holder, when a deadlock was last reported. */
  readonly reportedFor?: string
}

/** What runs and commands append. `recheck` announces that a holder may end without a release. */
export type KeyMessage =
  | { readonly type: 'request'; readonly request: KeyRequest }
  | ({ readonly type: 'release'; readonly ticket: string } & RunAddress)
  | { readonly type: 'recheck' }

/** Stored format. */
export type KeyEntry =
  | KeyMessage
  | ({ readonly type: 'decided' } & Decision)
  /** Ends a lease: the runs know every decision so far. The lease makes each such entry unique. */
  | { readonly type: 'answered'; readonly lease: string | undefined; readonly check: CheckPlan }
  /** What a compaction has kept. */
  | { readonly type: 'holders' | 'waiters'; readonly requests: readonly KeyRequest[] }

export interface Answer {
  readonly request: KeyRequest
  readonly event: 'granted' | 'refused'
}

const requestsPerEntry = 1_000

export class KeyQueue {
  readonly holders: Map<string, KeyRequest> = new Map()
  /** In the order of their requests. */
  readonly waiters: Map<string, KeyRequest> = new Map()
  /** The decisions that their runs may not know. */
  readonly unanswered: Map<string, Answer> = new Map()
  /** The number of entries that were applied. */
  length = 0
  check: CheckPlan | undefined
  /** A run has joined, or been granted the key, since `check` was planned. */
  hasChanged = false
  /** The log names a run that has left the queue. */
  hasDeparted = false
  /** No waiter's `waitMs` is over before this time. */
  earliestDueMs: number = Number.POSITIVE_INFINITY

  get size(): number {
    return this.holders.size + this.waiters.size
  }

  apply(entry: KeyEntry): void {
    this.length += 1
    switch (entry.type) {
      case 'request':
        this.#addWaiter(entry.request)
        break
      case 'release':
        this.#release(entry)
        break
      case 'recheck':
        this.hasChanged = true
        break
      case 'decided':
        this.#applyDecision(entry)
        break
      case 'answered':
        this.unanswered.clear()
        this.check = entry.check
        this.hasChanged = false
        break
      case 'holders':
        for (const request of entry.requests) this.holders.set(request.ticket, request)
        break
      case 'waiters':
        for (const request of entry.requests) this.#addWaiter(request)
    }
  }

  /**
   * Grants the key from the head of the queue, and refuses the other waiters whose time is over. If requests differ in
   * `permits`, no holder ever has more company than it has allowed.
   * @returns `undefined` if nothing changes.
   */
  decide(nowMs: number, dropped: ReadonlySet<string> = new Set()): Decision | undefined {
    const holders = [...this.holders.values()].filter(({ ticket }) => !dropped.has(ticket))
    const granted = new Set<string>()
    let permits = Math.min(...holders.map((holder) => holder.permits))
    for (const waiter of this.waiters.values()) {
      permits = Math.min(permits, waiter.permits)
      if (holders.length + granted.size >= permits) break
      granted.add(waiter.ticket)
    }
    const refused = this.#findOverdue(nowMs).filter((ticket) => !granted.has(ticket))
    if (granted.size + refused.length + dropped.size === 0) return undefined
    return { granted: [...granted], refused, dropped: [...dropped] }
  }

  /** Entries that give the same holders and waiters. */
  snapshot(): KeyEntry[] {
    const entries: KeyEntry[] = [{ type: 'holders', requests: [...this.holders.values()] }]
    const waiters = [...this.waiters.values()]
    for (let from = 0; from < waiters.length; from += requestsPerEntry)
      entries.push({ type: 'waiters', requests: waiters.slice(from, from + requestsPerEntry) })
    return entries
  }

  #findOverdue(nowMs: number): string[] {
    if (this.earliestDueMs > nowMs) return []
    const overdue: string[] = []
    this.earliestDueMs = Number.POSITIVE_INFINITY
    for (const { ticket, dueAtMs = Number.POSITIVE_INFINITY } of this.waiters.values()) {
      if (dueAtMs <= nowMs) overdue.push(ticket)
      else this.earliestDueMs = Math.min(this.earliestDueMs, dueAtMs)
    }
    return overdue
  }

  /** A run repeats its request after a crash, and keeps its place. */
  #addWaiter(request: KeyRequest): void {
    const { ticket, dueAtMs = Number.POSITIVE_INFINITY } = request
    if (this.waiters.has(ticket) || this.holders.has(ticket) || this.unanswered.has(ticket)) return
    this.waiters.set(ticket, request)
    this.earliestDueMs = Math.min(this.earliestDueMs, dueAtMs)
    this.hasChanged = true
  }

  /** A fork whose copy is incomplete has the tickets of its original, and must not release them. */
  #release({ ticket, workflow, id }: { readonly ticket: string } & RunAddress): void {
    const request = this.holders.get(ticket) ?? this.waiters.get(ticket)
    if (request?.workflow === workflow && request.id === id) this.#remove(ticket)
  }

  #remove(ticket: string): void {
    this.holders.delete(ticket)
    this.waiters.delete(ticket)
    this.unanswered.delete(ticket)
    this.hasDeparted = true
  }

  #applyDecision({ granted, refused, dropped }: Decision): void {
    for (const ticket of dropped) this.#remove(ticket)
    for (const ticket of granted) this.#answer(ticket, 'granted')
    for (const ticket of refused) this.#answer(ticket, 'refused')
  }

  /** The run may have withdrawn its request while the arbiter was deciding. */
  #answer(ticket: string, event: Answer['event']): void {
    const request = this.waiters.get(ticket)
    if (request === undefined) return
    this.waiters.delete(ticket)
    this.unanswered.set(ticket, { request, event })
    if (event === 'refused') {
      this.hasDeparted = true
      return
    }
    this.holders.set(ticket, request)
    this.hasChanged = true
  }
}
