/**
 * The calls of a remote branch. Its input is stored before the first call, so that every owner sends the same one.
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

/** The record may be a copy from another environment, so its URLs are checked for each call. */
function remoteOf(round: Round, index: number): RemoteBranch {
  const { joined, address } = round.step(index)
  const { joins } = round.plan
  if (joined === undefined) return round.definitionOf(index)?.remote as RemoteBranch
  const isAllowed = (url: string | undefined) => url === undefined || joins?.allows(new URL(url))
  if (joins && Object.values(joined.urls).every(isAllowed)) return joins.remoteOf(joined.urls)
  throw new ConfigurationError(
    `joins.allow does not permit the registered branch at ${address}; add its URL, or force the transaction if this is a copy of another environment's records`,
  )
}

export async function send(
  round: Round,
  index: number,
  phase: 'vote' | BranchOutcome,
  { id, signal }: StepContext<unknown>,
  timeoutMs: number,
  facts?: Pick<BranchRequest, 'isApplied' | 'databaseId' | 'asksState'>,
): Promise<BranchResponse> {
  const names = wireNamesOf(round.state.way)
  const { parent = index, item, joined, name } = round.step(index)
  const { joins } = round.plan
  const { secret } = round.state
  const response = await remoteOf(round, index).send(round.node, {
    ...facts,
    protocol: names.protocol,
    operation: names[phase],
    gid: round.state.gid as string,
    branchId: joined ? name : toBranchId(parent, item),
    id,
    input: joined ? new JsonText(joined.data) : await round.inputOf(index),
    coordinatorUrl:
      phase === 'vote' && joins && secret ? toCoordinatorUrl(joins, secret, round.id) : undefined,
    timeoutMs,
    signal,
  })
  if (response.status === 'ongoing' && response.state === undefined)
    round.node.observer.event('transactionStepDeferred', {
      name: round.plan.name,
      id: round.id,
      step: name,
    })
  return response
}

/** A branch that refuses still gets the decision: the callee forgets its refusal, so a duplicate request could succeed. */
export function voteRemotely(round: Round, index: number): Promise<unknown> {
  const { clock, random, timers } = round.node.runtime
  const phase = round.state.way === 'TCC' ? 'try' : 'action'
  // A repeated XA action would wait for its own locks.
  let attemptsLeft = phase === 'try' ? tryAttemptsMax : 1
  return round.vote(index, phase, async (context, deadlineMs) => {
    const remainingMs = (): number => Math.max(1, Math.ceil(deadlineMs - clock.monotonicMs()))
    const step = round.step(index)
    let mayHaveApplied = false
    for (let attempt = 1; ; attempt += 1) {
      let pauseMs = 0
      const { rejectedWith } = step
      step.rejectedWith = undefined
      try {
        const response = await send(round, index, 'vote', context, remainingMs())
        if (response.status === 'refused') return refuse(response.reason, response.details)
        if (response.status === 'done') {
          step.databaseId = response.databaseId
          return response.result
        }
        mayHaveApplied = true
      } catch (error) {
        if (context.signal.aborted) throw error
        const status = rejectionOf(error)
        mayHaveApplied ||= !status && !isThrottled(error) && outcomeOf(error) === 'unknown'
        if (!mayHaveApplied) step.rejectedWith = status ?? rejectedWith
        const isInvalid = outcomeOf(error) === 'invalid'
        if (isInvalid && attempt === 1) step.doubt = undefined // nothing was sent
        // With `joins`, an attempt that reached the callee may have left a registered branch untried.
        if (busyMsOf(error) === 0)
          attemptsLeft = round.plan.joins && outcomeOf(error) === 'unknown' ? 0 : attemptsLeft - 1
        pauseMs = retryAfterMsOf(error)
        if (isInvalid || attemptsLeft === 0 || pauseMs >= remainingMs()) throw error
        round.recordError(index, phase, error)
      }
      pauseMs = Math.max(pauseMs, backoffMs(backoff, random, 'commit-backoff', attempt))
      // The signal aborts before the decision, and when the ownership is lost.
      await sleep(timers, pauseMs, { signal: context.signal })
    }
  })
}

/** A registered branch is `prepared` from the start, so nothing is known of its first phase. */
function rollbackFacts({ status, joined, databaseId }: BranchState) {
  return status === 'prepared' && !joined ? { isApplied: true, databaseId } : undefined
}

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
    if (outcome === 'committed' || status === undefined || status !== step.rejectedWith) throw error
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
