/**
 * Runs due decisions of every kind, with one runner for each process. It claims decisions that crashed processes left, that
 * were released for later, or that were opened elsewhere, and calls the handler of their kind within its concurrency limit.
 * This is its contract, and `polling-runner.ts` implements it.
 */
import { CapabilityMissingError } from '../../errors/errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import type { Deadlines } from '../../runtime/lifecycle/deadlines.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { DecisionDocument } from './decision-document.ts'
import type { ManagedOwnership } from './decision-ownership.ts'
import type { IndexedKind } from './status-index/writer.ts'
import type { Decision, Ownership } from './types.ts'
import type { UnclaimableListener } from './unclaimable.ts'
import type { AwaitedKind } from './wind-down.ts'

/** One kind of decision, such as the sagas or the webhooks of one name. */
export interface DecisionKind<State, Outcome> extends IndexedKind<State, Outcome>, AwaitedKind {
  /** Keys are `prefix` and the id: `saga/place-order/`. */
  readonly prefix: string
  /** How many at a time in this process. */
  readonly concurrency: number
  /** Work that hangs stops counting towards `concurrency`, so that it cannot stop the other decisions. */
  readonly discountsStalled?: boolean
  /** Time without a write after which another process may take over. */
  readonly ttlMs: number
  /** How long its tombstones are kept. Default: as the runner says. */
  readonly retainMs?: number | undefined
  /** Under load, a write may wait briefly to share its commit. Not for work that holds locks meanwhile. */
  readonly groupsCommits?: boolean
  /** A stopping runner still stores new decisions, for other processes, because the code that it drains may open some. */
  readonly opensWhileDraining?: boolean
  /** Returns `false` if this process cannot continue from this state, so that another process takes it. */
  accepts(
    state: State,
    record: Pick<DecisionDocument, 'epoch' | 'requests' | 'outcome'>,
    key: string,
  ): boolean
  /**
   * If present, takeovers and follow-up work get `concurrency` slots of their own, because new decisions may be waiting for
   * what they hold. It returns whether a decision that was released in this state needs those slots too.
   */
  isRecovery?(state: State): boolean
  /**
   * Works on a decision until it is settled or released. If it throws, another owner takes over after `ttlMs`.
   * @param isNew this process has just opened the decision.
   */
  work(ownership: Ownership<State, Outcome>, isNew: boolean): Promise<void>
  /** Called when the decision stops running in this process, for any reason. */
  left?(ownership: Ownership<State, Outcome>): void
}

export interface DecisionRunnerOptions {
  readonly runtime: Runtime
  readonly records: RecordStore
  readonly observer: Observer
  /** How long tombstones are kept. Default 7 days. */
  readonly retainMs?: number
  /** The poll interval, capped at half of the shortest `ttlMs`. Default 5_000. */
  readonly pollMs?: number
}

export type Begun<State, Outcome> =
  | { readonly status: 'created' }
  | { readonly status: 'found'; readonly decision: Decision<State, Outcome> }

export interface DecisionRunner {
  /** The deadlines of work in flight, which share the runner's timer. */
  readonly deadlines: Deadlines
  /** Whether work in flight should release its decision at the next step. */
  readonly isDraining: boolean
  /** From now on, kinds with `waiters` start work only on decisions that a caller in this process awaits. */
  windDown(): void
  /** Like `isDraining`, but also true for a decision that the runner gives up while it winds down. */
  mustRelease(key: string): boolean
  /** Call it when a caller waits for a decision that does not run here. A runner that winds down then looks for it. */
  seekAwaited(): void
  /** Whether this process's stop has caused the error. If so, it is reported, and the decision is left to other processes. */
  interruptIfClosed(key: string, error: unknown): boolean
  /** Registers a kind, and replaces any earlier one with the same prefix. */
  add<State, Outcome>(kind: DecisionKind<State, Outcome>): void
  /** Reports decisions under this prefix that stay due across polls and that this process cannot run. */
  hearOfForeign(prefix: string, listener: UnclaimableListener): void
  /** Starts polling for due decisions. */
  start(): void
  /**
   * Opens a decision, or returns the existing one. It is idempotent. If a slot is free, this process owns it from the
   * start.
   * @param stateOf gives the state to store; `isOwned` says that the work begins at once.
   * @param dueInMs the delay before any process works on it.
   * @param isAwaited the caller is about to wait for it.
   */
  open<State, Outcome>(
    kind: DecisionKind<State, Outcome> | Pick<DecisionKind<State, Outcome>, 'prefix'>,
    id: string,
    stateOf: (isOwned: boolean) => State,
    dueInMs?: number,
    isAwaited?: boolean,
  ): Promise<Begun<State, Outcome>>
  /**
   * Claims a decision before it is due, unless it has had another owner since this process released it in this epoch.
   * Its work does not run in the caller's async context.
   * @returns whether its work has begun. It never rejects, and a decision that it could not claim keeps its due time.
   */
  resume(key: string, epoch: number): Promise<boolean>
  /** From now on, `beginFollowUp` frees the slot of a decision of this kind, because its callers no longer wait for it. */
  detachFollowUps(prefix: string): void
  /** Moves detached work to a recovery slot. Returns `false` if none is free, and the owner must then release it. */
  beginFollowUp(key: string): boolean
  /** Returns the ownership of this key if it runs in this process. */
  owned(key: string): ManagedOwnership<unknown, unknown> | undefined
  /** Returns the ownerships that run in this process. */
  running(): readonly Ownership<unknown, unknown>[]
  /** Stops taking new work, and resolves when nothing is in flight. */
  drain(): Promise<void>
  /** Stops the work in flight, and resolves when it has ended. */
  close(reason: Error): Promise<void>
}

/** @throws {CapabilityMissingError} names the feature, what the engine lacks, and what to do. */
export function requireDueTimes(
  { capabilities }: RecordStore,
  feature = 'sagas and other long-running operations',
): void {
  if (capabilities.due) return
  throw new CapabilityMissingError(
    `${feature} need records that become due (capabilities.due), and this engine has none; name another one: holdfast({ records: … })`,
    { details: { port: 'records', property: 'due' } },
  )
}
