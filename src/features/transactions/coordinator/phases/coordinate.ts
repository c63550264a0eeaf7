/**
 * Atomic commitment with presumed abort: collect the votes, store the decision, and send it to every participant. A new owner
 * that finds a started vote without a decision rolls back. A round that cannot reach every participant releases the
 * transaction for a retry.
 *
 * A *round* lasts from the claim of a transaction to its release. A branch is *in doubt* (`doubt`) while it has yet to get the
 * decision. Unless the ownership is lost or an operator has forced the transaction, a round ends in one of these ways:
 *
 * - Settled: there is a decision, and no branch is in doubt.
 * - Handed over: it is due again at once, because this process is stopping, has no free slot, or is *blocked* (it lacks the
 *   definition, database or service that the transaction needs).
 * - Postponed: it is due again after a backoff. `state.failures` counts the rounds in which a call has failed.
 * - Parked: `state.failures` has reached `failuresMax`. Operators are alerted, and it is due again after `parkedRetryMs`. If
 *   only an operator can help (`needsOperator`, `isRefusedByAll`), it has no due time, and a request makes it due.
 *
 * After C. Mohan, B. Lindsay and R. Obermarck, *Transaction Management in the R\* Distributed Database Management System*
 * (1986).
 */

import { backoffMs } from '../../../../core/runtime/backoff.ts'
import { parkedRetryMsDefault } from '../../host/parking.ts'
import { recordDatabaseIds } from '../adoption.ts'
import type { CommitProtocol } from '../protocol.ts'
import type { Round } from '../round.ts'
import {
  type BranchState,
  type CommitRequest,
  type CommitState,
  hasBranchInDoubt,
  isDeclared,
  joinsRequestId,
  withRegistrations,
} from '../state.ts'
import { decide, unlessCancelled } from './decide.ts'
import { runSecondPhase, settle } from './finish.ts'
import { finishForced, releaseForced, settleByForce } from './force.ts'

const backoff = { baseMs: 100, capMs: 30_000, jitter: 'equal' } as const
/** The number of failed rounds before the transaction is parked, which takes about eight minutes. */
const failuresMax = 30
const shortAttemptMs = 1_000

/** Runs one round, until the transaction is settled or released. If it throws, the next owner takes over. */
export async function coordinate(
  round: Round,
  protocol: CommitProtocol<never>,
  isNew: boolean,
): Promise<void> {
  const { ownership, state } = round
  // Only a forced transaction is claimed after its end, because its remote branches may still hold locks.
  if (state.endedAtMs !== undefined) return finishForced(round, protocol)
  state.blocked = undefined
  // The requests that the release removes. A cancel and the registrations are spent once the vote is over, even if they arrive
  // during this round. An operator's request that arrives after this line is left for the next round.
  const handledRequestIds = ['cancel', joinsRequestId, ...ownership.requests.map(({ id }) => id)]
  if (applyOperatorRequests(round) === 'forced') return settleByForce(round, protocol)
  if (state.xid === undefined) recordDatabaseIds(protocol, state.steps)
  const participants = protocol.participants(round)
  try {
    if (ownership.outcome === undefined) {
      const proposed = await decide(round, participants, isNew)
      // A write during the vote may have found the decision of another caller.
      if (proposed !== undefined && ownership.outcome === undefined) {
        const { won } = await ownership.resolve(unlessCancelled(round, proposed), round.copyState())
        if (!won) return
      }
    }
    const decision = ownership.outcome
    // The end of the vote is stored, so no further branch can register.
    state.steps = withRegistrations(state, ownership.requests).steps
    if (decision === undefined) return await postpone(round, handledRequestIds)
    const slot = round.onDecided?.()
    if (state.parked?.needsOperator)
      return await waitForOperator(round, state.parked, handledRequestIds)
    if (slot === 'no-slot' && hasBranchInDoubt(state)) {
      if (state.way === 'TCC') return await handOver(round, handledRequestIds)
      // Prepared branches hold locks, so they get a short attempt before they wait for a slot.
      round.finishTimeoutMs = shortAttemptMs
    }
    await runSecondPhase(round, participants, decision.status)
    if (hasBranchInDoubt(state)) await postpone(round, handledRequestIds)
    else await settle(round, decision)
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

const handOver = (round: Round, answered: readonly string[]): Promise<void> =>
  round.ownership.giveUp({ state: round.copyState(), answered, dueInMs: 0 })

/** Releases a transaction that this round could not finish, and makes it due again after a pause. */
async function postpone(round: Round, handledRequestIds: readonly string[]): Promise<void> {
  const { ownership, state, node } = round
  if (ownership.stopped !== undefined) return handOver(round, handledRequestIds)
  const open = state.steps.filter(({ doubt }) => doubt)
  const isUnreachable = ({ error }: BranchState): boolean => error?.code === 'configuration'
  // The branches that this process can reach are retried first, because a blocked transaction gets no attempts.
  if (ownership.outcome && !open.every(isUnreachable)) state.blocked = undefined
  if (state.blocked !== undefined) {
    await handOver(round, handledRequestIds)
    return reportParked(round, state.blocked)
  }
  // A branch that responds "ongoing" has not failed.
  state.failures = (state.failures ?? 0) + (round.hasFailed ? 1 : 0)
  // A branch that a callee has registered is unreachable if `joins.allow` rejects its URL. Only a deploy changes that option,
  // so the transaction is parked without the usual retries.
  const needsDeploy = open.length > 0 && open.every((step) => step.joined && isUnreachable(step))
  if (needsDeploy) state.failures = Math.max(state.failures, failuresMax)
  if (state.failures >= failuresMax) return park(round, open, handledRequestIds)
  // Each round has a higher epoch, so the pause also grows while a branch keeps responding "ongoing".
  const rounds = round.hasFailed ? state.failures : ownership.epoch
  const pauseMs = backoffMs(backoff, node.runtime.random, 'commit-backoff', rounds)
  const dueInMs = Math.ceil(Math.max(pauseMs, round.retryAfterMs))
  await ownership.giveUp({ state: round.copyState(), answered: handledRequestIds, dueInMs })
}

/** Parking alerts the operator and lengthens the pause, but the attempts go on. */
async function park(
  round: Round,
  open: readonly BranchState[],
  handledRequestIds: readonly string[],
): Promise<void> {
  const { ownership, state, node } = round
  const stuck = ownership.outcome && (open.find(({ error }) => error) ?? open[0])
  // Without a decision, the last step has the arbiter's error.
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

/**
 * Whether every branch in doubt has refused the decision. Other failures may be transient, but a refusal is deliberate, so it
 * is not retried without an operator. With `attempts` 0 the error would be that of the vote.
 */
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
