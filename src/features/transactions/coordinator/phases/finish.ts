/**
 * The second phase: sends the decision to the branches, and ends the transaction.
 */

import type { BranchOutcome } from '../../../../core/ports/database-store.ts'
import { toIdempotencyKey } from '../../steps/step-ids.ts'
import type { Participants } from '../protocol.ts'
import { finishRemotely } from '../remote-calls.ts'
import type { Round } from '../round.ts'
import { type BranchState, type CommitDecision, type CommitState, isLocal } from '../state.ts'
import { forEachInDoubt } from '../step-branches.ts'

export async function finishBranch(
  round: Round,
  participants: Participants,
  decided: BranchOutcome,
  index: number,
): Promise<void> {
  const step = round.step(index)
  step.attempts += 1
  const attempt = await round.call(index, 'finish', (context) => {
    if (step.joined || round.definitionOf(index)?.remote)
      return finishRemotely(round, index, decided, context)
    const idempotencyKey = toIdempotencyKey(
      context.id,
      decided === 'committed' ? 'confirm' : 'cancel',
    )
    return participants.finish(index, decided, Object.assign(context, { idempotencyKey }))
  })
  if (attempt.kind !== 'done' || attempt.result === 'ongoing') return
  step.doubt = undefined
  step.status = attempt.result === 'committed' ? 'done' : 'undone'
  if (attempt.result === decided) return
  round.state.mixed ??= `the decision is ${decided}, but step "${step.name}" is ${attempt.result}`
}

/** Sends the decision to all participants concurrently, so that one that is down does not delay the others. */
export async function runSecondPhase(
  round: Round,
  participants: Participants,
  decided: BranchOutcome,
): Promise<void> {
  const { state } = round
  const finish = (_: BranchState, index: number): Promise<void> =>
    finishBranch(round, participants, decided, index)
  const first = decided === 'committed' ? branchesToCommitFirst(state) : []
  if (first.length === 0) return forEachInDoubt(state, finish)
  const attempts = first.map(async (step) => {
    await finish(step, state.steps.indexOf(step))
    return !step.doubt
  })
  const all = Promise.all(attempts)
  // Waits until one of them has committed, or all have failed.
  await Promise.race(attempts.map(async (hasCommitted) => (await hasCommitted) || all))
  if (first.some(({ doubt }) => !doubt)) {
    await forEachInDoubt(state, async (step, index) => {
      if (!first.includes(step)) await finish(step, index)
    })
  }
  await all
}

/**
 * One of these must commit before any remote branch does. Not every callee can be asked how it ended, but a local
 * marker always shows the decision after the log has been restored from a backup.
 */
function branchesToCommitFirst({ way, arbiter, steps }: CommitState): readonly BranchState[] {
  if (way === 'TCC' || arbiter !== undefined) return []
  const local = steps.filter(isLocal)
  const hasRemote = local.length < steps.length
  const noneHasCommitted = local.every(({ doubt }) => doubt)
  return hasRemote && noneHasCommitted ? local : []
}

export async function settle(round: Round, decision: CommitDecision): Promise<void> {
  markEnded(round)
  if ((await round.ownership.settle(decision, round.copyState())).won) reportEnded(round, decision)
}

export function markEnded({ state, node }: Round): void {
  state.parked = undefined
  state.endedAtMs = node.runtime.clock.wallMs()
}

export function reportEnded(
  { state: { name, mixed }, node, id }: Round,
  decision: CommitDecision,
): void {
  const status = mixed === undefined ? decision.status : 'mixed'
  if (mixed !== undefined) node.observer.event('transactionMixed', { name, id, reason: mixed })
  node.observer.event('transactionEnded', { name, id, status })
  node.observer.count('transactionsEnded', { name, status })
}
