/**
 * Atomic commitment with presumed abort: collect the votes, store the decision, and send it to every participant. A new owner
 * that finds a started vote without a decision rolls back. A round that cannot reach every participant releases the
 * transaction for a retry.
 *
 * After C. Mohan, B. Lindsay and R. Obermarck, *Transaction Management in the R\* Distributed Database Management System*
 * (1986).
 */
import type { BranchOutcome } from '../../ports/database-store.ts'
import { retainMsDefault } from '../../primitives/decision/decision.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { parkedRetryMsDefault } from '../steps/parking.ts'
import { recordDatabaseIds } from './adoption.ts'
import type { CommitProtocol, Participants } from './protocol.ts'
import { finishRemotely } from './remote-calls.ts'
import { findCommittedBranch } from './remote-states.ts'
import type { Round } from './round.ts'
import {
  type BranchState,
  type CommitDecision,
  type CommitRequest,
  type CommitState,
  isDeclared,
  joinsRequestId,
  rollbackDecision,
  withRegistrations,
} from './state.ts'
import { forEachInDoubt } from './step-branches.ts'

const backoff = { baseMs: 100, capMs: 30_000, jitter: 'equal' } as const
/** The number of failed rounds before the transaction is parked, which takes about eight minutes. */
const failuresMax = 30
/** The failed rounds for which recovery waits for a remote branch that may have committed: up to about a minute. */
const askRoundsMax = 8
const shortAttemptMs = 1_000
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
const unlessCancelled = (round: Round, verdict: CommitDecision) => (): CommitDecision => {
  const reason = verdict === unanimous ? round.cancelReason() : undefined
  return reason === undefined ? verdict : rollbackDecision(reason)
}

/** Runs one round, until the transaction is settled or released. If it throws, the next owner takes over. */
export async function coordinate(
  round: Round,
  protocol: CommitProtocol<never>,
  isNew: boolean,
): Promise<void> {
  const { ownership, state } = round
  if (state.endedAtMs !== undefined) return finishForced(round, protocol)
  state.blocked = undefined
  const handledRequestIds = ['cancel', joinsRequestId, ...ownership.requests.map(({ id }) => id)]
  if (applyOperatorRequests(round) === 'forced') return settleByForce(round, protocol)
  if (state.xid === undefined) recordDatabaseIds(protocol, state.steps)
  const participants = protocol.participants(round)
  try {
    let verdict = ownership.outcome ?? (await decide(round, participants, isNew))
    if (
      verdict !== undefined &&
      ownership.outcome === undefined &&
      !(await ownership.resolve(unlessCancelled(round, verdict), round.copyState())).won
    )
      return
    verdict = ownership.outcome
    // The end of the vote is stored, so no further branch can register.
    state.steps = withRegistrations(state, ownership.requests).steps
    if (verdict === undefined) return await postpone(round, handledRequestIds)
    const slot = round.onDecided?.()
    if (state.parked?.needsOperator)
      return await waitForOperator(round, state.parked, handledRequestIds)
    if (slot === 'no-slot' && state.steps.some(({ doubt }) => doubt)) {
      if (state.way === 'TCC') return await handOver(round, handledRequestIds)
      // Prepared branches hold locks, so they get a short attempt before they wait for a slot.
      round.finishTimeoutMs = shortAttemptMs
    }
    await runSecondPhase(round, participants, verdict.status)
    await (state.steps.some(({ doubt }) => doubt)
      ? postpone(round, handledRequestIds)
      : settle(round, verdict))
  } finally {
    participants.close?.()
  }
}

/** Its definition has changed: records that and leaves it due for a process with the original one, or ends it by force. */
export async function blockOnChangedDefinition(
  round: Round,
  protocol: CommitProtocol<never>,
): Promise<void> {
  const { ownership, state, plan } = round
  if (state.endedAtMs !== undefined) return releaseForced(round)
  const force = ownership.requests
    .map(({ body }) => body as CommitRequest)
    .find(({ kind }) => kind === 'force')
  if (force?.kind === 'force') {
    state.mixed = force.reason
    return settleByForce(round, protocol)
  }
  const { version, steps } = state
  const step = steps.find((entry, index) => entry.name !== plan.steps[index]?.name)?.name ?? ''
  const reason = `the definition of version ${version} has changed: it was a ${state.way} with the steps ${steps.map((entry) => entry.name).join(', ')}. Deploy the original steps under this version and the new ones under a higher one, or force the transaction`
  state.blocked = { step, reason, epoch: ownership.epoch }
  await ownership.giveUp({ state: round.copyState(), dueInMs: 0 })
  reportParked(round, state.blocked)
}

/** Recovery applies the stored outcome to prepared branches, so it follows a decision that the databases hold. */
async function settleByForce(round: Round, protocol: CommitProtocol<never>): Promise<void> {
  const { ownership, state } = round
  const isCommitted =
    ownership.outcome === undefined &&
    (state.arbiter !== undefined || state.isVoteOver) &&
    (await checkCommitted(round, protocol.participants(round), false))
  const verdict: CommitDecision =
    ownership.outcome ?? (isCommitted ? { status: 'committed' } : rollbackDecision('forced'))
  if (!state.steps.some((step) => holdsRemoteLocks(state, step))) return settle(round, verdict)
  if (ownership.outcome === undefined && !(await ownership.resolve(verdict, round.copyState())).won)
    return
  markEnded(round)
  await releaseForced(round)
  reportEnded(round, verdict)
}

/** The recovery scan finds only local branches. One that refuses the decision has been ended by hand. */
function holdsRemoteLocks({ way, steps }: CommitState, step: BranchState): boolean {
  const isRemote = (steps[step.parent ?? -1] ?? step).address !== undefined
  const hasRefused = step.attempts > 0 && step.error?.code === 'refused'
  return way !== 'TCC' && isRemote && step.doubt === true && !hasRefused
}

/** A forced transaction has ended for its callers, but its remote XA branches keep their locks until they get the decision. */
async function finishForced(round: Round, protocol: CommitProtocol<never>): Promise<void> {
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

async function releaseForced(round: Round): Promise<void> {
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

async function waitForOperator(
  round: Round,
  parked: NonNullable<CommitState['parked']>,
  answered: readonly string[],
): Promise<void> {
  await round.ownership.giveUp({ state: round.copyState(), answered })
  reportParked(round, parked)
}

function reportParked(
  { node, id, state: { name } }: Round,
  { step, reason }: { readonly step: string; readonly reason: string },
): void {
  node.observer.event('commitParked', { name, id, step, error: reason })
  node.emit('transactionParked', { name, id, step })
}

/** @returns `undefined` if the decision depends on a database that is unavailable. */
async function decide(
  round: Round,
  participants: Participants,
  isNew: boolean,
): Promise<CommitDecision | undefined> {
  const { ownership, state, node } = round
  if (state.arbiter !== undefined) return arbitrate(round, participants, 'rolled-back')
  const wasQueued = state.xid === undefined
  if (wasQueued) {
    state.xid = queuedXid(state) ?? newXid(node.runtime, ownership.epoch)
    await ownership.save(round.copyState())
  } else if (!isNew) {
    round.presumeCalled()
    await participants.resume?.()
    const isCommitted = await checkCommitted(round, participants, false)
    if (isCommitted === undefined) return endRegistration(round)
    if (isCommitted) return restoreCommit(round)
    return decideByRemoteBranches(round)
  }
  await participants.vote()
  const abortReason = round.abortReason()
  const isCommitted =
    abortReason !== undefined && wasQueued && (await checkCommitted(round, participants, true))
  if (isCommitted !== false) {
    // The record was restored. This vote is dropped, and the branches of the original one are finished.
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

async function decideByRemoteBranches(round: Round): Promise<CommitDecision | undefined> {
  const { state, node } = round
  // A local database of a two-phase commit commits first, and has been asked.
  const hasLocalMarker =
    state.way !== 'TCC' &&
    state.steps.some((step) => isDeclared(step) && step.address === undefined)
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
async function checkCommitted(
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
    if (step.status === 'undone') {
      step.doubt = undefined
      state.mixed ??= `the decision is committed, but step "${step.name}" is rolled-back`
    } else if (state.way === 'TCC' && (lacksInput || lacksItems))
      state.mixed ??= `the decision is committed, but the restored record lacks the input of step "${step.name}"; confirm it by hand`
    else if (lacksItems)
      state.mixed ??= `the decision is committed, but the restored record lacks the items of step "${step.name}"; commit those that are still prepared with "holdfast transactions end-branch"`
    else if (!step.isList) {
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

async function finishBranch(
  round: Round,
  participants: Participants,
  decided: BranchOutcome,
  index: number,
): Promise<void> {
  const step = round.step(index)
  step.attempts += 1
  const ending = await round.call(index, 'finish', (context) =>
    step.joined || round.definitionOf(index)?.remote
      ? finishRemotely(round, index, decided, context)
      : participants.finish(index, decided, context),
  )
  if (ending.kind !== 'done' || ending.result === 'ongoing') return
  step.doubt = undefined
  step.status = ending.result === 'committed' ? 'done' : 'undone'
  if (ending.result === decided) return
  round.state.mixed ??= `the decision is ${decided}, but step "${step.name}" is ${ending.result}`
}

/** Sends the decision to all participants concurrently, so that one that is down does not delay the others. */
async function runSecondPhase(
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
  await Promise.race(attempts.map(async (attempt) => (await attempt) || all))
  if (first.some(({ doubt }) => !doubt))
    await forEachInDoubt(state, async (step, index) =>
      first.includes(step) ? undefined : finish(step, index),
    )
  await all
}

/**
 * One of these must commit before any remote branch does. Not every callee can be asked how it ended, but a local
 * marker always shows the decision after the log has been restored from a backup.
 */
function branchesToCommitFirst({ way, arbiter, steps }: CommitState): readonly BranchState[] {
  if (way === 'TCC' || arbiter !== undefined) return []
  const local = steps.filter((step) => isDeclared(step) && step.address === undefined)
  return local.length < steps.length && local.every(({ doubt }) => doubt) ? local : []
}

async function settle(round: Round, verdict: CommitDecision): Promise<void> {
  markEnded(round)
  if ((await round.ownership.settle(verdict, round.copyState())).won) reportEnded(round, verdict)
}

function markEnded({ state, node }: Round): void {
  state.parked = undefined
  state.endedAtMs = node.runtime.clock.wallMs()
}

function reportEnded({ state: { name, mixed }, node, id }: Round, verdict: CommitDecision): void {
  const status = mixed === undefined ? verdict.status : 'mixed'
  if (mixed !== undefined) node.observer.event('transactionMixed', { name, id, reason: mixed })
  node.observer.event('transactionEnded', { name, id, status })
  node.observer.count('transactionsEnded', { name, status })
}

const handOver = (round: Round, answered: readonly string[]): Promise<void> =>
  round.ownership.giveUp({ state: round.copyState(), answered, dueInMs: 0 })

/** Makes it due again after a pause. Parking alerts the operator and lengthens the pause, but the attempts go on. */
async function postpone(round: Round, handledRequestIds: readonly string[]): Promise<void> {
  const { ownership, state, node } = round
  if (ownership.stopped !== undefined) return handOver(round, handledRequestIds)
  // The branches that this process can reach are retried first, because a blocked transaction gets no attempts.
  if (
    ownership.outcome &&
    state.steps.some(({ doubt, error }) => doubt && error?.code !== 'configuration')
  )
    state.blocked = undefined
  if (state.blocked !== undefined) {
    await handOver(round, handledRequestIds)
    return reportParked(round, state.blocked)
  }
  // A branch that responds "ongoing" has not failed.
  state.failures = (state.failures ?? 0) + (round.hasFailed ? 1 : 0)
  const open = state.steps.filter(({ doubt }) => doubt)
  // Only a deploy changes `joins.allow`.
  if (
    open.length > 0 &&
    open.every(({ joined, error }) => joined && error?.code === 'configuration')
  )
    state.failures = Math.max(state.failures, failuresMax)
  if (state.failures < failuresMax) {
    const rounds = round.hasFailed ? state.failures : ownership.epoch
    const pauseMs = backoffMs(backoff, node.runtime.random, 'commit-backoff', rounds)
    const dueInMs = Math.ceil(Math.max(pauseMs, round.retryAfterMs))
    return ownership.giveUp({ state: round.copyState(), answered: handledRequestIds, dueInMs })
  }
  const stuck = ownership.outcome && (open.find(({ error }) => error) ?? open[0])
  const { name: step, error } = stuck ?? round.step(state.steps.findLastIndex(isDeclared))
  const reason = error?.message ?? 'no answer'
  const before = state.parked
  const nowMs = node.runtime.clock.wallMs()
  const { parkedRetryMs = parkedRetryMsDefault } = round.plan.options
  const dueInMs = Math.ceil(Math.max(parkedRetryMs, round.retryAfterMs))
  state.parked = { step, reason, sinceMs: before?.sinceMs ?? nowMs }
  state.retryAtMs = nowMs + dueInMs
  await ownership.giveUp({
    state: round.copyState(),
    answered: handledRequestIds,
    ...(isRefusedByAll(state) ? {} : { dueInMs }),
  })
  if (before?.step !== step) reportParked(round, state.parked)
}

/** Any other failure can pass. A refusal of the decision is deliberate, and waits for an operator. */
export function isRefusedByAll({ steps }: CommitState): boolean {
  const open = steps.filter(({ doubt }) => doubt)
  return (
    open.length > 0 &&
    open.every(({ attempts, error }) => attempts > 0 && error?.code === 'refused')
  )
}

/** An operator acts only on what is parked or deferred, and never changes a decision. */
function applyOperatorRequests({ ownership, state }: Round): 'forced' | undefined {
  const { parked } = state
  for (const { body } of ownership.requests) {
    const request = body as CommitRequest
    const applies = parked !== undefined || (request.kind === 'force' && state.isDeferred)
    if (!applies || request.kind === 'cancel') continue
    if (request.kind === 'skip') {
      const step = state.steps.find(({ name }) => name === request.step)
      if (step === undefined || step.name !== parked?.step) continue
      step.status = 'skipped'
      step.doubt = undefined
    }
    state.parked = undefined
    // The other unfinished branches have failed as often as a skipped one, so their next failure parks it again.
    state.failures = request.kind === 'skip' ? failuresMax - 1 : 0
    if (request.kind !== 'force') continue
    state.mixed = request.reason
    return 'forced'
  }
  return undefined
}
