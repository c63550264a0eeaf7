/**
 * The requests to a remote branch of a TCC transaction or a two-phase commit. Its input is stored before the first
 * request, so that every owner of the transaction sends the same one.
 *
 * - `voteRemotely` is the first phase (`try` or `action`). It repeats its request within the branch's timeout.
 * - `finishRemotely` is the second phase. It sends one request, and a later round repeats it until it succeeds.
 *
 * A rollback must normally succeed, because a failed vote may have taken effect. The exception is a callee that has
 * rejected every vote with an HTTP status such as 404, and rejects the rollback with the same one: it has nothing to
 * undo. `rejectedWith` of the branch holds that status, and must be unset whenever any vote may have taken effect.
 */

import { ConfigurationError, outcomeOf, refuse } from '../../../core/errors/errors.ts'
import { retryAfterMsOf } from '../../../core/errors/retry-after.ts'
import type { BranchOutcome } from '../../../core/ports/database-store.ts'
import {
  busyMsOf,
  isThrottled,
  rejectionOf,
} from '../../../core/primitives/remote-branch/failures.ts'
import { toBranchId } from '../../../core/primitives/remote-branch/ids.ts'
import type {
  BranchRequest,
  BranchResponse,
  RemoteBranch,
} from '../../../core/primitives/remote-branch/types.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { toCoordinatorUrl } from '../joins/registration.ts'
import { JsonText } from '../remote/wire.ts'
import type { StepContext } from '../steps/step.ts'
import type { Round } from './round.ts'
import type { BranchState, ProtocolName } from './state.ts'

const backoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const
const tryAttemptsMax = 3

const tcc = { protocol: 'tcc', vote: 'try', committed: 'confirm', 'rolled-back': 'cancel' } as const
const xa = {
  protocol: 'xa',
  vote: 'action',
  committed: 'commit',
  'rolled-back': 'rollback',
} as const

export const wireNamesOf = (protocolName: ProtocolName): typeof tcc | typeof xa =>
  protocolName === 'TCC' ? tcc : xa

/**
 * A branch that the definition declares is trusted. One that a callee has registered (`joined`) comes from the stored
 * record, which may be a copy from another environment, so its URLs are checked for each call.
 */
function remoteOf(round: Round, index: number): RemoteBranch {
  const { joined, address } = round.step(index)
  const { joins } = round.plan
  if (joined === undefined) return round.definitionOf(index)?.remote as RemoteBranch
  const urls = Object.values(joined.urls).filter((url) => url !== undefined)
  if (joins && urls.every((url) => joins.allows(new URL(url)))) return joins.remoteOf(joined.urls)
  throw new ConfigurationError(
    `joins.allow does not permit the registered branch at ${address}; add its URL, or force the transaction if this is a copy of another environment's records`,
  )
}

/** Where a callee can register further branches, if the transaction allows that. */
function registrationUrlOf({ plan, state, id }: Round): string | undefined {
  if (!plan.joins || !state.secret) return undefined
  return toCoordinatorUrl(plan.joins, state.secret, id)
}

/** Sends one request. @param facts what a rollback tells or asks the callee. */
export async function send(
  round: Round,
  index: number,
  phase: 'vote' | BranchOutcome,
  { id, signal }: StepContext<unknown>,
  timeoutMs: number,
  facts?: Pick<BranchRequest, 'isApplied' | 'databaseId' | 'asksState'>,
): Promise<BranchResponse> {
  const { node, plan, state } = round
  const names = wireNamesOf(state.way)
  const { parent = index, item, joined, name: step } = round.step(index)
  const response = await remoteOf(round, index).send(node, {
    ...facts,
    protocol: names.protocol,
    operation: names[phase],
    gid: state.gid as string,
    // The callee that registered a branch has chosen its id and its body.
    branchId: joined ? step : toBranchId(parent, item),
    id,
    input: joined ? new JsonText(joined.data) : await round.inputOf(index),
    coordinatorUrl: phase === 'vote' ? registrationUrlOf(round) : undefined,
    timeoutMs,
    signal,
  })
  // A response with a `state` only answers `asksState`, and does not mean that the callee has deferred the work.
  const isDeferred = response.status === 'ongoing' && response.state === undefined
  if (isDeferred)
    node.observer.event('transactionStepDeferred', { name: plan.name, id: round.id, step })
  return response
}

/** A branch that refuses still gets the decision: the callee forgets its refusal, so a duplicate request could succeed. */
export function voteRemotely(round: Round, index: number): Promise<unknown> {
  const vote = new RemoteVote(round, index)
  return round.vote(index, vote.phase, (context, deadlineMs) => vote.run(context, deadlineMs))
}

/** The first phase of a remote branch, which repeats its request until the callee has voted or the attempts are used up. */
class RemoteVote {
  readonly phase: 'try' | 'action'
  readonly #round: Round
  readonly #index: number
  readonly #step: BranchState
  #attemptsLeft: number
  /** Once an attempt may have taken effect, later rejections prove nothing. */
  #mayHaveApplied = false

  constructor(round: Round, index: number) {
    this.phase = wireNamesOf(round.state.way).vote
    this.#round = round
    this.#index = index
    this.#step = round.step(index)
    // A repeated XA action would wait for its own locks.
    this.#attemptsLeft = this.phase === 'try' ? tryAttemptsMax : 1
  }

  /** @returns the result of the branch, or its refusal. */
  async run(context: StepContext<unknown>, deadlineMs: number): Promise<unknown> {
    const step = this.#step
    const { clock, random, timers } = this.#round.node.runtime
    const remainingMs = (): number => Math.max(1, Math.ceil(deadlineMs - clock.monotonicMs()))
    for (let attempt = 1; ; attempt += 1) {
      // The vote can be cut short while this request is in flight, and the request may then have taken effect. So the
      // earlier rejection is removed now, and restored only when this request has certainly had no effect either.
      const earlierRejection = step.rejectedWith
      step.rejectedWith = undefined
      let retryAfterMs = 0
      try {
        const response = await send(this.#round, this.#index, 'vote', context, remainingMs())
        if (response.status === 'refused') return refuse(response.reason, response.details)
        if (response.status === 'done') {
          step.databaseId = response.databaseId
          return response.result
        }
        // It is in progress at the callee. Asking again uses no attempt.
        this.#mayHaveApplied = true
      } catch (error) {
        if (context.signal.aborted) throw error
        this.#recordPossibleEffect(error, attempt, earlierRejection)
        this.#useAttempt(error)
        retryAfterMs = retryAfterMsOf(error)
        if (this.#attemptsLeft === 0 || retryAfterMs >= remainingMs()) throw error
        this.#round.recordError(this.#index, this.phase, error)
      }
      const pauseMs = Math.max(retryAfterMs, backoffMs(backoff, random, 'commit-backoff', attempt))
      // The signal aborts before the decision, and when the ownership is lost.
      await sleep(timers, pauseMs, { signal: context.signal })
    }
  }

  /** Records what a failed attempt may have left at the callee, which decides what the rollback must achieve. */
  #recordPossibleEffect(
    error: unknown,
    attempt: number,
    earlierRejection: number | undefined,
  ): void {
    const outcome = outcomeOf(error)
    const rejection = rejectionOf(error)
    const wasTurnedAway = Boolean(rejection) || isThrottled(error)
    if (outcome === 'unknown' && !wasTurnedAway) this.#mayHaveApplied = true
    if (!this.#mayHaveApplied) this.#step.rejectedWith = rejection ?? earlierRejection
    const wasNeverSent = outcome === 'invalid' && attempt === 1
    // `doubt` says that the branch may have been called, and so needs a rollback.
    if (wasNeverSent) this.#step.doubt = undefined
  }

  /** Counts a failure against the attempts. A failure that must not be repeated uses up all of them. */
  #useAttempt(error: unknown): void {
    const outcome = outcomeOf(error)
    if (outcome === 'invalid') {
      this.#attemptsLeft = 0
      return
    }
    // A wait that a busy callee has asked for is no failure.
    if (busyMsOf(error) !== 0) return
    // The callee may have registered a branch that it has not tried.
    if (outcome === 'unknown' && this.#round.plan.joins) this.#attemptsLeft = 0
    else this.#attemptsLeft -= 1
  }
}

/**
 * Tells the callee that its first phase is known to have succeeded, and in which database. A registered branch has the
 * status `prepared` from the start, so that status proves nothing for it.
 */
function rollbackFacts({ status, joined, databaseId }: BranchState) {
  return status === 'prepared' && !joined ? { isApplied: true, databaseId } : undefined
}

/** The second phase of a remote branch: one request, which the next round repeats if it must. */
export async function finishRemotely(
  round: Round,
  index: number,
  outcome: BranchOutcome,
  context: StepContext<unknown>,
): Promise<BranchOutcome | 'ongoing'> {
  const step = round.step(index)
  const facts = outcome === 'rolled-back' ? rollbackFacts(step) : undefined
  let response: BranchResponse
  try {
    response = await send(round, index, outcome, context, round.timeoutMsOf(index), facts)
  } catch (error) {
    const status = rejectionOf(error)
    // A callee that rejects the rollback as it rejected every attempt of the first phase has nothing to undo.
    const isRejectedAgain = status !== undefined && status === step.rejectedWith
    if (outcome === 'committed' || !isRejectedAgain) throw error
    const { plan, id } = round
    round.node.observer.event('rollbackRejected', { name: plan.name, id, step: step.name, status })
    return outcome
  }
  if (response.status === 'refused') throw refuse(response.reason, response.details)
  if (response.status === 'done') return outcome
  // An earlier refusal, even that of the try, would make a parked transaction wait for an operator.
  delete step.error
  round.state.isDeferred = true
  return 'ongoing'
}
