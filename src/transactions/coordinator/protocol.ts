/**
 * The contract between the coordinator and a way to commit. The coordinator owns the log and the order of the phases;
 * the way says how its participants vote and how they hear the decision.
 */

import type { BranchOutcome } from '../../ports/database-store.ts'
import type { Decisions } from '../../primitives/decision/types.ts'
import type { StepContext } from '../steps/step.ts'
import type { Round, RoundPlan } from './round.ts'

export interface CommitProtocol<Step> {
  /** Checks a step and adds it. @returns how long one of its calls may take. @throws {InvalidArgumentError} */
  add(subject: string, step: Step): number
  /** Preconditions. Called at the start and before each first write, so it remembers a success. */
  check?(): Promise<void>
  /** How long an ended transaction is remembered. Default 7 days. */
  readonly retainMs?: number | undefined
  participants(round: Round): Participants
  /** Called every `ttlMs`, one call at a time, for what the log alone does not lead to. */
  recover?(log: Decisions): Promise<void>
}

/** Of one transaction, while this process owns it. */
export interface Participants {
  /** The first phase, by `round.vote`. It happens at most once for a transaction. */
  vote(): Promise<void>
  /** There if the databases decide, and the log only records it. */
  readonly arbiter?: Arbiter | undefined
  /** The second phase for one step. It is repeated until it returns. @returns how the step really ended. */
  finish(
    index: number,
    outcome: BranchOutcome,
    context: StepContext<unknown>,
  ): Promise<BranchOutcome>
  close?(): void
}

export interface Arbiter {
  /** Stored before the first proposal. */
  identify(): Promise<string>
  /** The first proposal wins. @throws nobody knows yet. */
  propose(outcome: BranchOutcome): Promise<BranchOutcome>
}

export interface CommitPlan extends RoundPlan {
  readonly protocol: CommitProtocol<never>
  /** The coordinator works with it, so it takes no more steps. */
  isComplete: boolean
}

export const ttlMsDefault = 10_000
