/**
 * The call of a step's `run` or `compensate`, with what it may know, as one span of the trace; and what follows a
 * call: the next state, the pause before another attempt, and the event of a failure.
 */

import { isHoldfastError } from '../../errors.ts'
import type { Span } from '../../observability/observer.ts'
import { parseWith } from '../../ports/schema.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { deadlineOf } from '../../runtime/lifecycle/deadlines.ts'
import type { PlannedStep, SagaPlan, StepContext } from './definition.ts'
import type { Execution, SagaOwnership, SagaRequest } from './executor.ts'
import { results, type SagaState, type StepState, stepError } from './state.ts'
import { type AttemptEnding, type AttemptLimit, attempt, withinRecord } from './step-attempt.ts'
import {
  cancelled,
  type Ending,
  interrupted,
  type Move,
  mustGoForward,
  nextMove,
  runEnded,
  undoEnded,
} from './transitions.ts'

/** What a call needs of the ownership. Each parallel branch has its own. */
export type CallOwner = Pick<SagaOwnership, 'epoch' | 'requests' | 'stopped' | 'heed'>

export interface StepCall {
  readonly state: SagaState
  readonly move: Move & { readonly index: number }
  /** As it is stored. */
  readonly input: unknown
}

export async function performStep(
  execution: Execution,
  own: CallOwner,
  { state, move: { kind, index }, input: stored }: StepCall,
): Promise<AttemptEnding> {
  const { runtime, observer, plan, id, deadlines } = execution
  const step = plan.steps[index]
  const progress = state.steps[index]
  if (step === undefined || progress === undefined) throw new RangeError(`no step ${index}`)
  let input = stored
  if (plan.input !== undefined) {
    try {
      input = await parseWith(plan.input, stored, `input of saga "${plan.name}"`)
    } catch (error) {
      return { kind: 'failed', error: stepError(error, 'invalid') }
    }
  }
  const isRun = kind === 'run'
  const number = isRun ? progress.attempts : (progress.undoAttempts ?? 1)
  const call = (limit: AttemptLimit): unknown => {
    const context = new CallContext(execution, own, state, step, number, limit)
    return isRun ? step.run(input, context) : undo(step, input, context, progress)
  }
  const isCancellable = isRun && step.kind === 'compensatable'
  const options = {
    clock: runtime.clock,
    deadlines,
    timeoutMs: isCancellable ? Math.min(step.timeoutMs, leftMs(execution, state)) : step.timeoutMs,
    own,
    isCancelled: () => isCancellable && own.requests.some(isCancel),
  }
  const attributes = { saga: plan.name, id, step: step.name, attempt: number }
  let ending: AttemptEnding | undefined
  // A span counts as failed if its work throws, so a failure is thrown inside it.
  const work = async (span: Span): Promise<void> => {
    ending = await attempt(call, options)
    if (ending.kind === 'refused') span.set('refused', ending.reason)
    if (ending.kind === 'failed') throw new Error(ending.error.message)
  }
  try {
    await observer.span(`${kind} ${plan.name}.${step.name}`, { attributes }, work)
  } catch (error) {
    if (ending === undefined) throw error
  }
  if (ending === undefined) throw new Error('an observer did not run the work of its span')
  return isRun ? withinRecord(state, ending) : ending
}

async function undo(
  step: PlannedStep,
  input: unknown,
  context: CallContext,
  progress: StepState,
): Promise<void> {
  const { key: originalKey, signal } = context
  const known = 'result' in progress ? { result: progress.result } : {}
  const key = `${originalKey}/undo`
  await step.compensate?.(input, { ...context, ...known, signal, originalKey, key })
}

function isCancel({ body }: SagaOwnership['requests'][number]): boolean {
  return (body as Partial<SagaRequest> | null)?.kind === 'cancel'
}

class CallContext implements StepContext<unknown> {
  readonly id: string
  readonly saga: string
  readonly step: string
  readonly epoch: number
  readonly key: string
  readonly attempt: number
  readonly results: unknown
  readonly #limit: AttemptLimit

  constructor(
    { plan, id }: Execution,
    own: CallOwner,
    state: SagaState,
    step: PlannedStep,
    number: number,
    limit: AttemptLimit,
  ) {
    this.id = id
    this.saga = plan.name
    this.step = step.name
    this.epoch = own.epoch
    this.key = `${plan.name}/${id}/${step.name}`
    this.attempt = number
    this.results = results(state)
    this.#limit = limit
  }

  get signal(): AbortSignal {
    return this.#limit.signal
  }
}

export function isLost({ stopped }: SagaOwnership): boolean {
  return isHoldfastError(stopped) && stopped.code === 'lease-lost'
}

export function after(
  plan: SagaPlan,
  state: SagaState,
  { kind, index }: Move & { index: number },
  ending: AttemptEnding,
  nowMs: number,
): SagaState {
  if (ending.kind === 'cut') return interrupted(plan, state, index, nowMs)
  const moved = kind === 'run' ? runEnded : undoEnded
  return moved(plan, state, index, ending, nowMs)
}

/** The saga's own timeout, by wall clocks: it spans processes. */
export function timedOut({ runtime, plan }: Execution, state: SagaState): SagaState {
  const { timeoutMs } = plan
  if (timeoutMs === undefined) return state
  if (runtime.clock.wallMs() - state.startedAtMs < timeoutMs) return state
  return cancelled(plan, state, { kind: 'timeout', afterMs: timeoutMs })
}

/** Until the saga's own timeout has surely passed. */
function leftMs({ runtime, plan }: Execution, { startedAtMs }: SagaState): number {
  if (plan.timeoutMs === undefined) return Number.POSITIVE_INFINITY
  return Math.max(0, Math.ceil(startedAtMs + plan.timeoutMs - runtime.clock.wallMs())) + 1
}

/** Full jitter under a doubling cap; none unless the step has just failed and is tried again. */
export function pauseAfter(
  execution: Execution,
  state: SagaState,
  { kind, index }: Move & { index: number },
): number {
  const failures = state.steps[index]?.failures ?? 0
  const step = execution.plan.steps[index]
  const isRepeated =
    state.parked === undefined && (kind === 'undo' || state.direction === 'forward')
  if (failures === 0 || step === undefined || !isRepeated) return 0
  const pauseMs = Math.ceil(
    backoffMs(step.retry, execution.runtime.random, 'saga-backoff', failures),
  )
  const canTimeOut = kind === 'run' && step.kind === 'compensatable'
  return canTimeOut ? Math.min(pauseMs, leftMs(execution, state)) : pauseMs
}

/** Ends early on a request, and when the work must stop. */
export function pause(
  { runtime, deadlines }: Execution,
  own: CallOwner,
  pauseMs: number,
): Promise<void> {
  return new Promise((resolve) => {
    const over = (): void => {
      deadlines.remove(end)
      own.heed(undefined)
      resolve()
    }
    const end = deadlineOf(runtime.clock.monotonicMs() + pauseMs, over)
    own.heed(over)
    deadlines.add(end)
  })
}

const nextWords: Readonly<Record<Move['kind'], string>> = {
  run: 'another attempt',
  undo: 'undo what was done',
  park: 'wait for an operator',
  end: 'rolled back',
}

export function tellEnding(
  { observer, plan, id }: Execution,
  state: SagaState,
  { kind, index }: Move & { index: number },
  ending: Exclude<Ending, { kind: 'done' }>,
  pauseMs: number,
): void {
  const step = plan.steps[index]
  const progress = state.steps[index]
  if (step === undefined || progress === undefined) return
  const error = ending.kind === 'refused' ? ending.reason : ending.error.message
  const name = kind === 'run' ? 'sagaStepFailed' : 'sagaCompensationFailed'
  const attempt = kind === 'run' ? progress.attempts : (progress.undoAttempts ?? 0)
  const onlyForward = kind === 'undo' || mustGoForward(step, progress.doubt === true)
  const attemptsMax = onlyForward ? step.retry.parkAfter : step.retry.attemptsMax
  const next = pauseMs > 0 ? { retryMs: pauseMs } : { next: nextWords[nextMove(plan, state).kind] }
  const facts = { saga: plan.name, id, step: step.name, ending: ending.kind, error }
  observer.event(name, { ...facts, attempt, attemptsMax, ...next })
}
