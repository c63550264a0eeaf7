/**
 * The first phase: the vote and the decision. There are three cases:
 *
 * - A new transaction votes, and commits if all branches agree. With an arbiter, that database makes the decision.
 * - After a takeover, an undecided transaction is rolled back (presumed abort).
 * - A record that was restored from a backup looks like either, although its transaction may have committed since. So
 *   before such a rollback, the participants are asked whether one has committed.
 */
import type { BranchOutcome } from '../../../../core/ports/database-store.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { Participants } from '../protocol.ts'
import { findCommittedBranch } from '../remote-states.ts'
import type { Round } from '../round.ts'
import { type CommitDecision, type CommitState, isLocal, rollbackDecision } from '../state.ts'

/** The failed rounds for which recovery waits for a remote branch that may have committed: up to about a minute. */
const askRoundsMax = 8
const coordinatorLost = 'its coordinator was lost before the decision'

/** Builds a transaction id from the wall time, a random part, and the epoch of the owner that runs the vote. */
export function newXid({ clock, random }: Runtime, epoch: number): string {
  const randomPart = random.id('commit-xid').replaceAll(/\W/g, '').slice(0, 20)
  return `${Math.floor(clock.wallMs()).toString(36)}-${randomPart}-${epoch}`
}

/** A restored copy of a record that waited for a slot gets the same id again, so its branches cannot commit twice. */
export const queuedXid = ({ gid, startedAtMs }: CommitState): string | undefined =>
  gid && `${Math.floor(startedAtMs).toString(36)}-${gid.slice(0, 20)}-0`

/** All have voted yes, and no database has committed yet. */
const unanimous: CommitDecision = { status: 'committed' }

/** A cancel from another process may first be seen when it conflicts with the write of the decision. */
export const unlessCancelled = (round: Round, verdict: CommitDecision) => (): CommitDecision => {
  const reason = verdict === unanimous ? round.cancelReason() : undefined
  return reason === undefined ? verdict : rollbackDecision(reason)
}

/** @returns `undefined` if the decision depends on a database that is unavailable. */
export async function decide(
  round: Round,
  participants: Participants,
  isNew: boolean,
): Promise<CommitDecision | undefined> {
  const { ownership, state, node } = round
  if (state.arbiter !== undefined) return arbitrate(round, participants, 'rolled-back')
  // It was stored while no slot was free, so its vote has not begun.
  const wasQueued = state.xid === undefined
  if (!wasQueued && !isNew) return decideAfterTakeover(round, participants)
  if (wasQueued) {
    state.xid = queuedXid(state) ?? newXid(node.runtime, ownership.epoch)
    await ownership.save(round.copyState())
  }
  await participants.vote()
  const abortReason = round.abortReason()
  // A queued record may be a restored copy, whose vote has failed because the original one has committed.
  const mayBeRestored = wasQueued && abortReason !== undefined
  const isCommitted = mayBeRestored ? await checkCommitted(round, participants, true) : false
  if (isCommitted !== false) {
    // This vote is dropped, and the branches of the original one are finished.
    participants.close?.()
    for (const step of state.steps) delete step.result
    return isCommitted ? restoreCommit(round) : endRegistration(round)
  }
  if (abortReason !== undefined) return rollbackDecision(abortReason)
  if (participants.arbiter === undefined) return unanimous
  state.arbiter = await participants.arbiter.identify()
  await ownership.save(round.copyState())
  return arbitrate(round, participants, round.cancelReason() ? 'rolled-back' : 'committed')
}

/** Presumes an abort, unless a participant shows that the transaction has committed. */
async function decideAfterTakeover(
  round: Round,
  participants: Participants,
): Promise<CommitDecision | undefined> {
  round.presumeCalled()
  await participants.resume?.()
  const isCommitted = await checkCommitted(round, participants, false)
  if (isCommitted === undefined) return endRegistration(round)
  return isCommitted ? restoreCommit(round) : decideByRemoteBranches(round)
}

async function decideByRemoteBranches(round: Round): Promise<CommitDecision | undefined> {
  const { state, node } = round
  // A local database of a two-phase commit commits first, and has been asked.
  const hasLocalMarker = state.way !== 'TCC' && state.steps.some(isLocal)
  const found = hasLocalMarker ? 'none' : await findCommittedBranch(round)
  if (found === 'unknown' && (state.failures ?? 0) < askRoundsMax) return endRegistration(round)
  if (typeof found === 'string') return rollbackDecision(round.abortReason() ?? coordinatorLost)
  // Unlike an XA commit, a confirm needs inputs and results, which the record may lack.
  if (state.way === 'TCC') {
    const reason = `step "${found.name}" has confirmed, but the record has no decision, as after a restore of the log. Retry to confirm the others, and check the branches that they added`
    const sinceMs = node.runtime.clock.wallMs()
    state.parked = { step: found.name, reason, sinceMs, needsOperator: true }
  }
  return restoreCommit(round)
}

/** @returns `undefined` if a database that may have committed is unavailable. */
export async function checkCommitted(
  round: Round,
  participants: Participants,
  hasVoted: boolean,
): Promise<boolean | undefined> {
  try {
    return (await participants.hasCommitted?.(hasVoted)) ?? false
  } catch (error) {
    round.recordArbiterError(error)
    return undefined
  }
}

/** Stores that the vote is over, so that no branch can register while the decision is still unknown. */
async function endRegistration({ state, ownership }: Round): Promise<undefined> {
  if (state.isVoteOver) return
  state.isVoteOver = true
  await ownership.save({ ...ownership.state, isVoteOver: true })
}

/** A branch has committed, so all had prepared, including those that a restored record knows nothing of. */
function restoreCommit(round: Round): CommitDecision {
  const { state } = round
  for (const [index, step] of state.steps.entries()) {
    const lacksInput = round.definitionOf(index)?.input !== undefined && !('input' in step)
    const lacksItems = step.isList && step.status !== 'prepared'
    const markMixed = (problem: string): void => {
      state.mixed ??= `the decision is committed, but ${problem}`
    }
    if (step.status === 'undone') {
      step.doubt = undefined
      markMixed(`step "${step.name}" is rolled-back`)
    } else if (state.way === 'TCC' && (lacksInput || lacksItems)) {
      markMixed(`the restored record lacks the input of step "${step.name}"; confirm it by hand`)
    } else if (lacksItems) {
      markMixed(
        `the restored record lacks the items of step "${step.name}"; commit those that are still prepared with "holdfast transactions end-branch"`,
      )
    } else if (!step.isList) {
      if (lacksInput) step.input = null
      step.doubt = true
    }
  }
  return { status: 'committed' }
}

async function arbitrate(
  round: Round,
  { arbiter }: Participants,
  proposal: BranchOutcome,
): Promise<CommitDecision | undefined> {
  try {
    if (arbiter === undefined)
      throw new Error('the databases of its steps were changed without a new version')
    const status = await arbiter.propose(proposal)
    return status === 'committed'
      ? { status }
      : rollbackDecision(round.abortReason() ?? coordinatorLost)
  } catch (error) {
    round.recordArbiterError(error)
    return undefined
  }
}
