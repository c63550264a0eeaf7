/**
 * Ends a transaction that an operator has forced, and releases the locks of its remote branches.
 */
import { retainMsDefault } from '../../../../core/primitives/decision/decision.ts'
import { parkedRetryMsDefault } from '../../host/parking.ts'
import type { CommitProtocol } from '../protocol.ts'
import type { Round } from '../round.ts'
import {
  type BranchState,
  type CommitDecision,
  type CommitState,
  rollbackDecision,
} from '../state.ts'
import { forEachInDoubt } from '../step-branches.ts'
import { checkCommitted } from './decide.ts'
import { finishBranch, markEnded, reportEnded, settle } from './finish.ts'

/** Recovery applies the stored outcome to prepared branches, so it follows a decision that the databases hold. */
export async function settleByForce(round: Round, protocol: CommitProtocol<never>): Promise<void> {
  const { ownership, state } = round
  const isCommitted = ownership.outcome === undefined && (await hasCommitted(round, protocol))
  const found: CommitDecision = isCommitted ? { status: 'committed' } : rollbackDecision('forced')
  const decision = ownership.outcome ?? found
  if (!state.steps.some((step) => holdsRemoteLocks(state, step))) return settle(round, decision)
  if (ownership.outcome === undefined) {
    const { won } = await ownership.resolve(decision, round.copyState())
    if (!won) return
  }
  markEnded(round)
  await releaseForced(round)
  reportEnded(round, decision)
}

/** An unavailable database counts as one that has not committed. */
async function hasCommitted(round: Round, protocol: CommitProtocol<never>): Promise<boolean> {
  const { arbiter, isVoteOver } = round.state
  if (arbiter === undefined && !isVoteOver) return false
  return (await checkCommitted(round, protocol.participants(round), false)) === true
}

/** The recovery scan finds only local branches. One that refuses the decision has been ended by hand. */
function holdsRemoteLocks({ way, steps }: CommitState, step: BranchState): boolean {
  const isRemote = (steps[step.parent ?? -1] ?? step).address !== undefined
  const hasRefused = step.attempts > 0 && step.error?.code === 'refused'
  return way !== 'TCC' && isRemote && step.doubt === true && !hasRefused
}

/** A forced transaction has ended for its callers, but its remote XA branches keep their locks until they get the decision. */
export async function finishForced(round: Round, protocol: CommitProtocol<never>): Promise<void> {
  const { state, ownership } = round
  const { status } = ownership.outcome as CommitDecision
  const participants = protocol.participants(round)
  await forEachInDoubt(state, async (step, index) => {
    const isReachable = step.joined || round.definitionOf(index)?.remote
    if (isReachable && holdsRemoteLocks(state, step))
      await finishBranch(round, participants, status, index)
  })
  await releaseForced(round)
}

export async function releaseForced(round: Round): Promise<void> {
  const { state, ownership, node, plan } = round
  const isExpired = node.runtime.clock.wallMs() - (state.endedAtMs ?? 0) > retainMsDefault
  if (isExpired || !state.steps.some((step) => holdsRemoteLocks(state, step))) {
    await ownership.settle(ownership.outcome as CommitDecision, round.copyState())
    return
  }
  const { parkedRetryMs: dueInMs = parkedRetryMsDefault } = plan.options
  const answered = ownership.requests.map(({ id }) => id)
  await ownership.giveUp({ state: round.copyState(), answered, dueInMs })
}
