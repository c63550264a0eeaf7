/**
 * The work of one attempt: it calls a step's handler or its remote branch, or derives what must be stored first.
 *
 * The items of an `each` step, and the input of a remote step that the user's code computes, are *derived* values. They could
 * differ if computed again, so they are stored before the first call. Such a step can take two attempts: the first only derives
 * the value and leaves it in `attempt.partial`, the executor stores it, and the second calls the step with the stored value.
 *
 * The return value cannot say everything, so these functions also set `partial`, `isCalled` and `isRefusalFinal` on the
 * attempt. `refineResult` in `step-call.ts` combines them with what was returned or thrown.
 */

import { outcomeOf, refuse } from '../../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../../core/errors/inner-outcome.ts'
import { isThrottled, rejectionOf } from '../../../../core/primitives/remote-branch/failures.ts'
import { toBranchId } from '../../../../core/primitives/remote-branch/ids.ts'
import type { BranchCaller, RemoteBranch } from '../../../../core/primitives/remote-branch/types.ts'
import { CallContext } from '../../steps/step-context.ts'
import { toIdempotencyKey, toStepId } from '../../steps/step-ids.ts'
import type { PlannedStep } from '../definition.ts'
import { type Derived, toDerived } from '../progress/partial-results.ts'
import type { SagaState, StepState } from '../state.ts'
import { type AttemptLimit, discardResult } from '../step-attempt.ts'
import type { Call } from '../transitions.ts'
import {
  type ArgumentSource,
  buildArguments,
  derive,
  encodeDerived,
  mustDerive,
  resultsFor,
  type StepArguments,
} from './arguments.ts'

type Caller = ArgumentSource & BranchCaller & { readonly id: string }

export interface StepCall {
  readonly state: SagaState
  readonly move: Call
  /** The input in its stored form. */
  readonly input: unknown
  readonly item?: { readonly index: number; readonly progress: StepState }
}

export type PartialResult =
  { readonly kind: 'ongoing' } | { readonly kind: 'derived'; readonly derived: Derived }

/** One attempt, and what it learns beyond the value that it returns. */
export interface Attempt {
  readonly call: StepCall
  readonly step: PlannedStep
  readonly progress: StepState
  readonly number: number
  readonly epoch: number
  /** Whether it may have had an effect. It stays `false` if it failed before the call, or the request was not applied. */
  isCalled: boolean
  /** The callee has stored its refusal. */
  isRefusalFinal?: boolean
  /** Set if the attempt has succeeded without finishing the step. It replaces the returned value, which is then `null`. */
  partial: PartialResult | undefined
}

export function invoke(caller: Caller, attempt: Attempt, limit: AttemptLimit): unknown {
  const { step, progress } = attempt
  const { state, move, input } = attempt.call
  const call = (args: StepArguments): unknown => callWith(caller, attempt, limit, args)
  // An item, or a remote step whose input is stored.
  if ('input' in progress)
    return call({ input: step.inputValues?.decode(progress.input), results: undefined })
  const args = buildArguments(caller, state, step, input)
  if (!mustDerive(caller.plan, state, move.index))
    return args instanceof Promise ? args.then(call) : call(args)
  return Promise.resolve(args).then(async (ready) => {
    const value = await derive(step, ready)
    // A compensation that finds no stored input uses the derived one at once, without storing it.
    if (move.kind === 'undo') return call({ ...ready, input: value })
    attempt.partial = { kind: 'derived', derived: toDerived(step, encodeDerived(step, value)) }
    return null
  })
}

function callWith(
  caller: Caller,
  attempt: Attempt,
  limit: AttemptLimit,
  { input, results }: StepArguments,
): unknown {
  // The attempt may have timed out or been interrupted while its arguments were computed.
  if (limit.abortReason !== undefined) throw limit.abortReason
  const { plan, id: sagaId } = caller
  const { step, progress, epoch } = attempt
  const { state, move, item } = attempt.call
  const { run, compensate } = step
  const id = toStepId(caller.runtime, `${plan.name}/${sagaId}/${progress.name}`, state.gid)
  attempt.isCalled = true
  if (run === undefined || compensate === 'remote') return send(caller, attempt, limit, id, input)
  const idempotencyKey = move.kind === 'run' ? id : toIdempotencyKey(id, 'undo')
  const context = new CallContext(
    { id, idempotencyKey, attempt: attempt.number, results, sagaId, epoch },
    limit,
  )
  if (item !== undefined) {
    // A copy of an earlier list for every item would be quadratic, so it is made on demand.
    let copy: unknown
    Object.defineProperties(context, {
      index: { value: item.index, enumerable: true },
      results: { get: () => (copy ??= resultsFor(plan, state, step)) },
    })
  }
  if (move.kind === 'run') return run(input, context)
  if ('result' in progress) context.result = step.resultValues.decode(progress.result)
  return Promise.resolve(compensate?.(input, context)).then(discardResult)
}

async function send(
  caller: Caller,
  attempt: Attempt,
  limit: AttemptLimit,
  id: string,
  input: unknown,
): Promise<unknown> {
  const { progress } = attempt
  const { state, move, item } = attempt.call
  try {
    const response = await (attempt.step.remote as RemoteBranch).send(caller, {
      protocol: 'saga',
      operation: move.kind === 'run' ? 'action' : 'compensate',
      gid: state.gid as string,
      branchId: toBranchId(move.index, item?.index),
      id,
      input,
      ...(move.kind === 'undo' && 'result' in progress && { isApplied: true }),
      timeoutMs: Math.max(1, Math.ceil(limit.atMs - caller.runtime.clock.monotonicMs())),
      signal: limit.signal,
    })
    if (response.status === 'refused') {
      attempt.isRefusalFinal = response.isFinal === true
      const refusal = refuse(response.reason, response.details)
      return response.isInDoubt ? withUnknownOutcome(refusal) : refusal
    }
    if (response.status === 'done') return move.kind === 'run' ? (response.result ?? null) : null
    attempt.partial = { kind: 'ongoing' }
    return null
  } catch (error) {
    const status = rejectionOf(error)
    const { rejected, attempts, name: step } = progress
    // A *rejection* is a response such as HTTP 400, by which the callee turns the request away. If it has rejected every
    // attempt of the action, and now rejects the compensation with the same status, it has nothing to undo. The compensation
    // then counts as done, because retrying it would only park the saga.
    const wasAlwaysRejected = rejected?.attempt === attempts
    const isRejectedAgain = status !== undefined && status === rejected?.status
    if (move.kind === 'undo' && wasAlwaysRejected && isRejectedAgain) {
      const fields = { name: caller.plan.name, id: caller.id, step, status }
      caller.observer.event('rollbackRejected', fields)
      return null
    }
    // Another step stays in doubt after a rejection whose outcome is unknown, and its compensation settles that (see above). A
    // pivot has no compensation, so its rejected or throttled request is taken to have had no effect.
    const isRejectedPivot =
      (status !== undefined || isThrottled(error)) && attempt.step.kind === 'pivot'
    attempt.isCalled = outcomeOf(error) === 'unknown' && !isRejectedPivot
    throw error
  }
}
