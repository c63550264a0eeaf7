/**
 * Runs or compensates one batch of the items of an `each` step. Items follow the rules of steps, but one stored intent covers
 * the whole batch, because a write for each item would make the cost quadratic.
 *
 * Up to `concurrency` workers take the items from one iterator, and apply each result to the shared `state`. Nothing is
 * written here: the executor stores `state` when the batch has ended, which `shouldStop` can bring about early.
 */
import { recordBytes } from '../../../../core/values/json/embedded.ts'
import type { PlannedStep } from '../definition.ts'
import { isDeferred } from '../progress/partial-results.ts'
import type { SagaState, StepState } from '../state.ts'
import { requireRoom, stateBytes } from '../step-attempt.ts'
import {
  applyResult,
  applyTimeout,
  type BatchResult,
  type CallOwner,
  type CallResult,
  type Execution,
  performStep,
  planRetry,
  waitForRetry,
} from '../step-call.ts'
import { nextBatch, recordIntent } from '../transitions.ts'
import type { StepCall } from './invoke.ts'
import { shareOwner } from './shared-owner.ts'

/** How many items keep their last error. */
const errorsMax = 10
/** A batch ends after this many responses "in progress" for one item, so that the record shows them to an operator. */
const ongoingMax = 8

export function performMove(
  execution: Execution,
  owner: CallOwner,
  call: StepCall,
): Promise<CallResult> {
  const hasItems = call.state.steps[call.move.index]?.items !== undefined
  return (hasItems ? performBatch : performStep)(execution, owner, call)
}

async function performBatch(
  execution: Execution,
  ownership: CallOwner,
  call: StepCall,
): Promise<BatchResult> {
  const { plan } = execution
  const { clock } = execution.runtime
  const { kind, index: stepIndex } = call.move
  const step = plan.steps[stepIndex] as PlannedStep
  const progress = call.state.steps[stepIndex] as StepState
  // The transitions see the items as the steps of a saga.
  let state: SagaState = { ...call.state, steps: progress.items ?? [] }
  // Items share their target. Once an operator has skipped one that ran out of attempts, the others park at their first failure.
  const isDown = state.steps.some(
    ({ status, failures = 0 }) => status === 'skipped' && failures >= step.retry.parkAfter,
  )
  const retry = isDown ? { ...step.retry, parkAfter: 1 } : step.retry
  const steps = state.steps.map(({ name }) => ({ ...step, name, retry }))
  const ofItems = { ...execution, plan: { ...plan, steps } }
  const shared = shareOwner(ownership)
  const remaining = nextBatch(progress).values()
  let bytes = stateBytes(call.state)
  /** Once positive, no further attempt starts, and the executor waits this long before the next batch. */
  let pauseMs = 0
  // `force` needs a record that shows a call in progress. Once it does, further ones cost no write.
  const mustSucceed = kind === 'undo' || step.kind === 'retriable'
  const ongoingLimit = mustSucceed && !isDeferred(call.state) ? 1 : ongoingMax

  const hasTimedOut = (): boolean => applyTimeout(execution, call.state) !== call.state
  const shouldStop = (): boolean =>
    pauseMs > 0 ||
    state.parked !== undefined ||
    state.direction !== call.state.direction ||
    ownership.requests.length > 0 ||
    ownership.stopped !== undefined ||
    execution.isDraining() ||
    hasTimedOut()

  /** Makes attempts at one item until it is done or the batch must stop. */
  async function finishItem(owner: CallOwner, index: number): Promise<void> {
    const move = { ...call.move, index }
    let ongoing = 0
    while (!shouldStop()) {
      state = recordIntent(state, move, clock.wallMs())
      const item = { index, progress: state.steps[index] as StepState }
      let result = await performStep(execution, owner, { ...call, item })
      if (kind === 'run' && result.kind === 'done') {
        bytes += recordBytes(result.result)
        result = requireRoom(bytes, result)
      }
      state = applyResult(ofItems, state, move, result, clock.wallMs())
      if (result.kind === 'done') return
      const delayMs = planRetry(ofItems, state, move, result)
      if (result.kind === 'ongoing') ongoing += 1
      // A pause of the whole batch ends it, and the executor waits after it has stored the results.
      const isTooLong = delayMs > execution.localWaitMaxMs
      if (isTooLong || ongoing >= ongoingLimit || execution.isDraining())
        pauseMs = Math.max(pauseMs, delayMs)
      if (shouldStop()) return shared.wake()
      const leftMs = await waitForRetry(execution, owner, delayMs)
      pauseMs = Math.max(pauseMs, leftMs)
    }
  }

  async function work(): Promise<void> {
    const owner = shared.owner()
    for (const index of remaining) await finishItem(owner, index)
  }

  await Promise.all(Array.from({ length: step.each?.concurrency ?? 1 }, work)).finally(shared.close)
  const isRepeated = state.parked === undefined && state.direction === call.state.direction
  return { kind: 'batch', after: withoutHistory(state), pauseMs: isRepeated ? pauseMs : 0 }
}

/** The failures of a thousand items would not fit the record. Each was reported as an event. */
function withoutHistory(state: SagaState): SagaState {
  let errors = 0
  const steps = state.steps.map(({ failed: _, error, ...item }) => {
    if (!error || item.status === 'skipped' || errors === errorsMax) return item
    errors += 1
    return { ...item, error }
  })
  return { ...state, steps }
}
