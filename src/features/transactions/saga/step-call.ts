/**
 * One call of a step's `run` or `compensate`. The executor and the parallel branches use these functions in this order:
 *
 * 1. `performStep` makes the call in a span, and returns its result. It does not throw the step's errors.
 * 2. `fitResult` replaces a result that is too large to store by a failure.
 * 3. `applyResult` derives the saga's next state, without storing it.
 * 4. `planRetry` reports a failure and computes the backoff, and `waitForRetry` waits for it.
 *
 * The kinds of result are `done`, `refused` and `failed`; `cut` if the call was interrupted, such as by a shutdown;
 * `ongoing` if a remote callee is still working; `derived` if the step's input or items were computed and must be
 * stored before the call; and `batch` for a step with items.
 */

import { InvalidArgumentError, isHoldfastError } from '../../../core/errors/errors.ts'
import { retryAfterMsOf } from '../../../core/errors/retry-after.ts'
import type { Observer, Span } from '../../../core/observability/observer.ts'
import {
  busyMsOf,
  isThrottled,
  rejectionOf,
} from '../../../core/primitives/remote-branch/failures.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { createDeadline, type Deadlines } from '../../../core/runtime/lifecycle/deadlines.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type StepError, stepErrorFields, toStepError } from '../steps/step-record.ts'
import type { ArgumentSource } from './calls/arguments.ts'
import { type Attempt, invoke, type PartialResult, type StepCall } from './calls/invoke.ts'
import type { SagaInputStore } from './inputs.ts'
import { recordHandover, recordInterruption } from './progress/interruptions.ts'
import { recordBatch, recordDerived, recordOngoing } from './progress/partial-results.ts'
import { recordRunResult, recordUndoResult, type StepResult } from './progress/results.ts'
import type { SagaOwnership, SagaRequest, SagaState, StepState } from './state.ts'
import {
  type AttemptResult,
  attemptStep,
  enforceSizeLimit,
  stateBytes,
  stateBytesMax,
} from './step-attempt.ts'
import { applyCancel, type Call, type Move, mustGoForward, nextMove } from './transitions.ts'

/** What the calls of one saga share while this process owns it. */
export interface Execution extends ArgumentSource {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly deadlines: Deadlines
  readonly inputs: SagaInputStore
  /** The saga's own id, without its name. */
  readonly id: string
  /** For a longer backoff, the saga is released until it is due. */
  readonly localWaitMaxMs: number
  /** Whether to release the saga at the next step. */
  isDraining(): boolean
  /** Whether the node's stop has caused this error. If so, the saga is released at the next step. */
  interruptIfClosed(error: unknown): boolean
  /** Whether the saga may continue here from this state. Once it is decided, it may need another slot. */
  hasSlot(state: SagaState): boolean
  /** Called after progress has been stored. */
  onSaved(): void
  onParked(step: string): void
}

/** What a call needs of the ownership. Each parallel branch has its own. */
export type CallOwner = Pick<SagaOwnership, 'epoch' | 'requests' | 'stopped' | 'heed'>

export interface BatchResult {
  readonly kind: 'batch'
  /** Its steps are the items. */
  readonly after: SagaState
  /** The backoff of an item, if it was too long to wait for within the batch. */
  readonly pauseMs: number
}

export type CallResult = AttemptResult | PartialResult | BatchResult

export async function performStep(
  execution: Execution,
  ownership: CallOwner,
  call: StepCall,
): Promise<CallResult> {
  const { runtime, observer, plan, id, deadlines } = execution
  const { state, item } = call
  const { kind, index } = call.move
  const step = plan.steps[index]
  const progress = item?.progress ?? state.steps[index]
  if (step === undefined || progress === undefined) throw new RangeError(`no step ${index}`)
  const isRun = kind === 'run'
  const number = isRun ? progress.attempts : (progress.undoAttempts ?? 1)
  const { epoch } = ownership
  const attempt: Attempt = {
    call,
    step,
    progress,
    number,
    epoch,
    isCalled: false,
    partial: undefined,
  }
  // A cancellation and the saga's timeout can stop only what can be undone. Later steps and compensations must finish.
  const isCancellable = isRun && step.kind === 'compensatable'
  const options = {
    clock: runtime.clock,
    deadlines,
    timeoutMs: isCancellable
      ? Math.min(step.timeoutMs, remainingMs(execution, state))
      : step.timeoutMs,
    ownership,
    values: isRun ? step.resultValues : undefined,
    isRemote: step.remote !== undefined,
    isCancelled: () => isCancellable && ownership.requests.some(isCancel),
  }
  const attributes = { saga: plan.name, id, step: progress.name, attempt: number }
  let result: AttemptResult | undefined
  // A span counts as failed if its work throws, so a failure is thrown inside it.
  const work = async (span: Span): Promise<void> => {
    result = await attemptStep((limit) => invoke(execution, attempt, limit), options)
    if (result.kind === 'refused') span.set('refused', result.reason)
    if (result.kind === 'failed') throw result.thrown
  }
  try {
    await observer.span(`${kind} ${plan.name}.${step.name}`, { attributes }, work)
  } catch (error) {
    if (result === undefined) throw error
  }
  if (result === undefined) throw new Error('an observer did not run the work of its span')
  if (result.kind === 'failed' && execution.interruptIfClosed(result.thrown))
    return { kind: 'cut', isGraceful: true }
  return refineResult(result, attempt)
}

/** Adds what the attempt has learned beyond the value that it returned or threw. */
function refineResult(
  result: AttemptResult,
  { step, isCalled, isRefusalFinal, partial }: Attempt,
): CallResult {
  switch (result.kind) {
    case 'cut':
      return result
    case 'done':
      return partial ?? result
    case 'refused': {
      const refusal = isRefusalFinal ? { ...result, isFinal: true } : result
      if (step.compensate !== 'remote' || !isCalled) return refusal
      // A callee may forget its refusal, so that a duplicate of the request succeeds. The compensation prevents that.
      return { ...refusal, isInDoubt: refusal.isInDoubt || !step.refusalIsFinal }
    }
    case 'failed': {
      const { thrown } = result
      const error: StepError = isCalled
        ? result.error
        : { ...result.error, outcome: 'not-applied', isBeforeCall: true }
      if (step.remote === undefined) return { ...result, error }
      return {
        ...result,
        error,
        rejectedWith: rejectionOf(thrown),
        isThrottled: isThrottled(thrown),
        busyMs: busyMsOf(thrown),
      }
    }
  }
}

/** Turns a result that would make the saga outgrow its record into a failure. */
export function fitResult(state: SagaState, index: number, result: CallResult): CallResult {
  if (result.kind === 'done') return enforceSizeLimit(state, result)
  if (result.kind !== 'derived') return result
  const bytes = stateBytes(recordDerived(state, index, result.derived))
  if (bytes <= stateBytesMax) return result
  const thrown = new InvalidArgumentError(
    `with the ${result.derived.items ? 'items' : 'input'} of this step the saga needs ${bytes} bytes; at most ${stateBytesMax} are kept`,
  )
  const error = { ...toStepError(thrown, 'not-applied'), isBeforeCall: true } as const
  return { kind: 'failed', error, isFinal: true, thrown }
}

function isCancel({ body }: SagaOwnership['requests'][number]): boolean {
  return (body as Partial<SagaRequest> | null)?.kind === 'cancel'
}

export function isLost({ stopped }: SagaOwnership): boolean {
  return isHoldfastError(stopped) && stopped.code === 'lease-lost'
}

export function applyResult(
  { plan, nested }: Execution,
  before: SagaState,
  { kind, index }: Call,
  result: CallResult,
  nowMs: number,
): SagaState {
  const state =
    nested.size === 0
      ? before
      : { ...before, nested: { ...before.nested, ...Object.fromEntries(nested) } }
  switch (result.kind) {
    case 'cut':
      return result.isGraceful
        ? recordHandover(state, index)
        : recordInterruption(plan, state, index, nowMs)
    case 'derived':
      return recordDerived(state, index, result.derived)
    case 'ongoing':
      return recordOngoing(state, index, plan.steps[index]?.kind === 'pivot')
    case 'batch':
      return recordBatch(state, index, result.after)
    default:
      if (kind === 'run') return recordRunResult(plan, state, index, result, nowMs)
      return recordUndoResult(plan, state, index, result, nowMs)
  }
}

/** Rolls back if the saga's timeout has passed. It uses wall clocks, because a saga spans processes. */
export function applyTimeout({ runtime, plan }: Execution, state: SagaState): SagaState {
  const { timeoutMs } = plan
  if (timeoutMs === undefined) return state
  if (runtime.clock.wallMs() - state.startedAtMs < timeoutMs) return state
  return applyCancel(plan, state, { kind: 'timeout', afterMs: timeoutMs })
}

/** Returns the time after which the saga's timeout has certainly passed. */
function remainingMs({ runtime, plan }: Execution, { startedAtMs }: SagaState): number {
  if (plan.timeoutMs === undefined) return Number.POSITIVE_INFINITY
  return Math.max(0, Math.ceil(startedAtMs + plan.timeoutMs - runtime.clock.wallMs())) + 1
}

/** Reports an attempt that has failed or is still in progress. @returns the delay before the next one, or 0. */
export function planRetry(
  execution: Execution,
  state: SagaState,
  move: Call,
  result: CallResult,
): number {
  if (result.kind === 'done' || result.kind === 'cut' || result.kind === 'derived') return 0
  if (result.kind === 'batch')
    return state.direction === result.after.direction ? result.pauseMs : 0
  const { name: step, failures = 0, ongoing = 0 } = state.steps[move.index] as StepState
  if (result.kind === 'ongoing') {
    const { observer, plan, id } = execution
    const retryMs = retryDelayMs(execution, state, move, ongoing)
    observer.event('sagaStepDeferred', { saga: plan.name, id, step, retryMs })
    return retryMs
  }
  // A wait that the callee has asked for does not count in `failures`, but needs a delay too.
  const isBusy = result.kind === 'failed' && Boolean(result.busyMs)
  const delays = isBusy ? Math.max(1, failures) : failures
  const pauseMs = retryDelayMs(execution, state, move, delays, result.thrown)
  reportFailure(execution, state, move, result, pauseMs)
  return pauseMs
}

/**
 * The step's backoff, or longer if its error asks for that, but not beyond the saga's timeout. It is 0 if the step is
 * not tried again, because the saga has been parked or has begun to roll back.
 */
function retryDelayMs(
  execution: Execution,
  state: SagaState,
  { kind, index }: Call,
  failures: number,
  thrown?: unknown,
): number {
  const step = execution.plan.steps[index]
  const isRepeated =
    state.parked === undefined && (kind === 'undo' || state.direction === 'forward')
  if (failures === 0 || step === undefined || !isRepeated) return 0
  const delayMs = backoffMs(step.retry, execution.runtime.random, 'saga-backoff', failures)
  const pauseMs = Math.ceil(Math.max(delayMs, retryAfterMsOf(thrown)))
  const canTimeOut = kind === 'run' && step.kind === 'compensatable'
  return canTimeOut ? Math.min(pauseMs, remainingMs(execution, state)) : pauseMs
}

/** A drain does not notify the work in flight, so a backoff looks for it this often. */
const drainCheckMs = 250

/**
 * Waits for a backoff. It ends early when a request such as a cancellation arrives, and when the work must stop.
 * @returns how much of the pause the next owner must wait, if this process is stopping. Otherwise 0.
 */
export function waitForRetry(
  { runtime: { clock }, deadlines, isDraining }: Execution,
  ownership: CallOwner,
  pauseMs: number,
): Promise<number> {
  const endMs = clock.monotonicMs() + pauseMs
  const isStopping = (): boolean => isDraining() || ownership.stopped !== undefined
  const nextCheckMs = (): number => Math.min(endMs, clock.monotonicMs() + drainCheckMs)
  return new Promise((resolve) => {
    const finish = (): void => {
      deadlines.remove(next)
      ownership.heed(undefined)
      resolve(isStopping() ? Math.max(0, Math.ceil(endMs - clock.monotonicMs())) : 0)
    }
    const next = createDeadline(nextCheckMs(), () => {
      if (next.atMs >= endMs || isStopping()) return finish()
      next.atMs = nextCheckMs()
      deadlines.add(next)
    })
    ownership.heed(finish)
    deadlines.add(next)
  })
}

const nextMoveLabels: Readonly<Record<Move['kind'], string>> = {
  run: 'another attempt',
  undo: 'undo what was done',
  park: 'wait for an operator',
  end: 'rolled back',
}

function reportFailure(
  { observer, plan, id }: Execution,
  state: SagaState,
  { kind, index }: Call,
  result: Exclude<StepResult, { kind: 'done' }>,
  pauseMs: number,
): void {
  const step = plan.steps[index]
  const progress = state.steps[index]
  if (step === undefined || progress === undefined) return
  const error = result.kind === 'refused' ? { error: result.reason } : stepErrorFields(result.error)
  const name = kind === 'run' ? 'sagaStepFailed' : 'sagaCompensationFailed'
  const attempt = kind === 'run' ? progress.attempts : (progress.undoAttempts ?? 0)
  // A call that the saga cannot do without is retried until the saga is parked. Any other is given up after
  // `attemptsMax`.
  const onlyForward = kind === 'undo' || mustGoForward(step, progress.doubt === true)
  const attemptsMax = onlyForward ? step.retry.parkAfter : step.retry.attemptsMax
  const retryMs = state.parked?.isTransient ? plan.parkedRetryMs : pauseMs
  const next = retryMs ? { retryMs } : { next: nextMoveLabels[nextMove(plan, state).kind] }
  const fields = { saga: plan.name, id, step: step.name, ending: result.kind, ...error }
  observer.event(name, { ...fields, attempt, attemptsMax, ...next })
}
