/**
 * The interface between the coordinator and a commit protocol. The coordinator owns the log and the order of the phases. The
 * protocol defines how participants vote and how they receive the decision.
 */

import type {
  BranchOutcome,
  BranchStore,
  LastResource,
} from '../../../core/ports/database-store.ts'
import type { Decisions } from '../../../core/primitives/decision/types.ts'
import type { HostedDefinition } from '../host/node-part.ts'
import type { StepContext } from '../steps/step.ts'
import type { Round, RoundPlan } from './round.ts'
import type { CommitState } from './state.ts'

export interface CommitProtocol<Step> {
  /** Checks a step and adds it. @returns how long one of its calls may take. @throws {InvalidArgumentError} */
  add(subject: string, step: Step): number
  /** Checks preconditions. It is called at startup and before every transaction, so it should cache a success. */
  check?(): Promise<void>
  /** How long an ended transaction is remembered. Default 7 days. */
  readonly retainMs?: number | undefined
  participants(round: Round): Participants
  /** Recovers what the log alone does not show. It is called every `ttlMs`, one call at a time. */
  recover?(host: RecoveryHost): Promise<void>
  /** The databases of the local steps, in their order. */
  stores?(): readonly StepStore[]
  /** The ids of `stores`, as far as `check` has read them. */
  databaseIds?(): readonly (string | undefined)[]
  /** Whether a database of this definition shows that the transaction has committed. */
  showsCommit?(state: CommitState): Promise<boolean>
  /** The participants of a transaction of another definition, as far as these plans have their databases. */
  adopt?(round: Round, plans: readonly CommitPlan[]): Participants
}

export type StepStore = BranchStore<unknown> | LastResource<unknown>

/** A prepared branch without a record. `name` is the definition in whose databases it was found. */
export interface OrphanedBranch {
  readonly name: string
  readonly branch: string
  readonly startedAtMs: number
}

export interface RecoveryHost {
  readonly log: Decisions
  /** This process has the database of a prepared branch, so it takes the transaction over if that becomes due. */
  adopt(key: string, state: CommitState): void
  report(orphans: readonly OrphanedBranch[]): void
}

/** The participants of one transaction, while this process owns it. */
export interface Participants {
  /** The first phase, by `round.vote`. It happens at most once for a transaction. */
  vote(): Promise<void>
  /** Called in place of `vote` by a successor, before it stores the rollback. */
  resume?(): Promise<void>
  /**
   * Whether a participant has committed although the log has no decision, as after the restore of an older copy.
   * @param hasVoted this round has run the vote, and it failed.
   * @throws if that is not known yet.
   */
  hasCommitted?(hasVoted: boolean): Promise<boolean>
  /** Present if the databases make the decision, and the log only records it. */
  readonly arbiter?: Arbiter | undefined
  /** The second phase for one local branch. It is repeated until it returns how the step really ended. */
  finish(
    index: number,
    outcome: BranchOutcome,
    context: StepContext<unknown>,
  ): Promise<BranchOutcome>
  close?(): void
}

export interface Arbiter {
  /** Returns the arbiter's identity, which is stored before the first proposal. */
  identify(): Promise<string>
  /**
   * The first proposal wins.
   * @throws if the decision is not known yet.
   */
  propose(outcome: BranchOutcome): Promise<BranchOutcome>
}

export interface CommitPlan extends RoundPlan, Omit<HostedDefinition, 'protocolName'> {
  readonly protocol: CommitProtocol<never>
}
