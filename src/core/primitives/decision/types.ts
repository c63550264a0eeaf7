/**
 * A decision is a durable record with one owner at a time and a write-once outcome. Sagas, TCC, two-phase commit,
 * transactional messages and webhooks are built on it. The first outcome wins, and every later caller reads that outcome.
 */
import type { StoredRequest } from './decision-document.ts'

export type { StoredRequest } from './decision-document.ts'

/**
 * A store of decisions. A decision is *open* (its owner advances its state), then *resolved* (the outcome is final, and
 * follow-up work remains), then *settled* (a tombstone, kept for `retainMs`).
 *
 * A key has at most one outcome while its tombstone is kept. Each owner has a higher epoch than all before, and after a
 * takeover no write of an older epoch is accepted. Writes are as durable as the store's `capabilities.forgets` says.
 *
 * An owner can still call other systems between losing ownership and its next write, so send a stable id with such
 * calls. Keep `retainMs` far above the longest delay of a message.
 *
 * States, outcomes and requests are JSON. Errors are those of `RecordStore`; a write with an unknown outcome is
 * resolved by reading it back, if the store is available.
 */
export interface Decisions {
  /** Returns `undefined` if the decision was never opened or has expired. */
  find<State, Outcome>(key: string): Promise<Decision<State, Outcome> | undefined>
  /** Lists the decisions whose key starts with `prefix`, in key order. `limit` is 1 to 1_000. */
  list<State, Outcome>(page: DecisionPage): Promise<readonly Decision<State, Outcome>[]>
  /**
   * Stores a request, which the owner sees at its next write. A decision without an owner becomes due at once. Requests are
   * deduplicated by id. It returns `full` if 32 are already pending.
   * @param epoch stores it only if the decision still has this epoch, and otherwise returns `absent`.
   */
  request(
    key: string,
    request: StoredRequest,
    epoch?: number,
    /** Checked atomically with the write. If it returns `false`, the result is `settled`. */
    when?: (decision: Decision<never, never>) => boolean,
  ): Promise<'stored' | 'full' | 'absent' | 'settled'>
  /**
   * Sets the outcome regardless of the owner, even for a key that was never opened. The first outcome wins and is
   * returned.
   * @returns `undefined` if `when` returned `false`.
   */
  decide<State, Outcome>(
    key: string,
    outcome: Outcome,
    options?: DecideOptions<State, Outcome>,
  ): Promise<Decided<Outcome> | undefined>
}

export interface DecisionPage {
  readonly prefix: string
  readonly after?: string | undefined
  readonly limit: number
}

export interface DecideOptions<State, Outcome> {
  /** A condition on the current decision, which is `undefined` if it was never opened. Default: always `true`. */
  readonly when?: (decision: Decision<State, Outcome> | undefined) => boolean
  /** With `true` the decision becomes resolved and due at once, for follow-up work. Otherwise it is settled. Default `false`. */
  readonly followUp?: boolean
}

export interface Decision<State, Outcome> {
  readonly key: string
  readonly status: 'open' | 'resolved' | 'settled'
  /** The number of owners so far. */
  readonly epoch: number
  readonly owner?: string
  /** `null` if it was decided before it was ever opened. */
  readonly state: State
  readonly requests: readonly StoredRequest[]
  /** Present if and only if the decision is resolved or settled. */
  readonly outcome?: Outcome
}

/** A function is called before each attempt to write, so it sees every earlier request. If it throws, nothing is written. */
export type Proposal<Outcome> = Outcome | (() => Outcome)

export interface Decided<Outcome> {
  /** The winning outcome, which may be another caller's. */
  readonly outcome: Outcome
  /** Whether this call set the outcome. */
  readonly won: boolean
}

/**
 * Permission to advance one decision, until an owner with a higher epoch takes over. Methods that write throw
 * `LeaseLostError` after a takeover and, except for `resolve` and `settle`, after another caller has decided. After any
 * other error, the ownership may still be valid.
 */
export interface Ownership<State, Outcome> {
  readonly key: string
  /** Grows with every owner. */
  readonly epoch: number
  readonly state: State
  /** Set once the decision is resolved, when only follow-up work remains. */
  readonly outcome: Outcome | undefined
  /** Requests known since the last write. */
  readonly requests: readonly StoredRequest[]
  /** Why the work must stop: the ownership was lost or has expired, or the process is stopping. */
  readonly stopped: Error | undefined
  /** Sets the one listener that is called when `requests` or `stopped` change. `undefined` removes it. */
  heed(listener: (() => void) | undefined): void
  /**
   * Stores the state.
   * @param handledRequestIds the ids of handled requests, which are removed.
   */
  save(state: Proposal<State>, handledRequestIds?: readonly string[]): Promise<void>
  /** Makes the outcome final and keeps the ownership for follow-up work. */
  resolve(outcome: Proposal<Outcome>, state: State): Promise<Decided<Outcome>>
  /** Ends it, with this outcome if it has none yet. */
  settle(outcome: Proposal<Outcome>, state: State): Promise<Decided<Outcome>>
  /** Releases the ownership. Any process can take the decision over when it is due. */
  giveUp(until: OwnedUntil<State>): Promise<void>
}

export interface OwnedUntil<State> {
  readonly state: State
  readonly answered?: readonly string[]
  /** Absent: never due by itself; a request makes it due. */
  readonly dueInMs?: number
}
