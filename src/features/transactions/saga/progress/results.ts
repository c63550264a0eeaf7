/**
 * Transitions for the result of an attempt of a step or of its compensation. They are pure.
 *
 * A step's `doubt` says that some attempt may have taken effect. A step in doubt is compensated in a rollback. A pivot
 * in doubt cannot be rolled back at all, so it is retried, and the saga is parked if that does not help.
 */
import { type StepError, withFailure } from '../../steps/step-record.ts'
import type { PlannedStep, SagaPlan } from '../definition.ts'
import { type SagaState, type StepState, withStep } from '../state.ts'
import { abandonStep, mustGoForward, park, startRollback } from '../transitions.ts'

export type StepResult =
  | { readonly kind: 'done'; readonly result: unknown }
  /** `isInDoubt`: the refusal is not the step's own, or has the outcome `unknown`. `isFinal`: as the option `refusalIsFinal` of a pivot. */
  | {
      readonly kind: 'refused'
      readonly reason: string
      readonly isInDoubt?: boolean
      readonly isFinal?: boolean
    }
  | {
      readonly kind: 'failed'
      readonly error: StepError
      /** Another attempt would end the same way. */
      readonly isFinal?: boolean
      /** Of a remote step: see `remote-branch/failures.ts`. */
      readonly rejectedWith?: number | undefined
      readonly isThrottled?: boolean
      readonly busyMs?: number
    }

type Refused = Extract<StepResult, { kind: 'refused' }>
type Failed = Extract<StepResult, { kind: 'failed' }>

export function recordRunResult(
  plan: SagaPlan,
  before: SagaState,
  index: number,
  stepResult: StepResult,
  nowMs: number,
): SagaState {
  const planned = plan.steps[index]
  if (planned === undefined) return before
  if (stepResult.kind === 'refused') return recordRefusal(planned, before, index, stepResult, nowMs)
  if (stepResult.kind === 'failed') return recordFailure(plan, before, index, stepResult, nowMs)
  const { result } = stepResult
  return withStep(before, index, (step) => {
    // Most steps have no failure to clear, and omitting properties is slow.
    const hadFailures = step.error !== undefined || step.failures !== undefined
    return {
      ...(hadFailures ? withoutError(step) : step),
      status: 'done',
      endedAtMs: nowMs,
      result,
    }
  })
}

function withoutError({ error: _, failures: __, ...step }: StepState): StepState {
  return step
}

function recordRefusal(
  { kind, name, refusalIsFinal }: PlannedStep,
  before: SagaState,
  index: number,
  refusal: Refused,
  nowMs: number,
): SagaState {
  const { reason, isInDoubt } = refusal
  const error: StepError = {
    code: 'refused',
    message: reason,
    outcome: isInDoubt ? 'unknown' : 'not-applied',
  }
  const state = withStep(before, index, (step) => ({
    ...step,
    endedAtMs: nowMs,
    ...(isInDoubt && { doubt: true }),
    status: 'failed',
    error,
  }))
  if (kind === 'retriable') return park(state, name, `refused: ${reason}`, nowMs)
  const isFinal = refusalIsFinal || refusal.isFinal
  if (kind === 'pivot' && state.steps[index]?.doubt && !isFinal) {
    const why = isInDoubt
      ? 'the refusal is that of a call in the step, which may have had other effects; if it has none, return the refusal or set refusalIsFinal'
      : 'an earlier attempt may have taken effect'
    return park(state, name, `refused: ${reason}; but ${why}`, nowMs)
  }
  return startRollback(state, { kind: 'refused', step: name, reason })
}

function recordFailure(
  plan: SagaPlan,
  before: SagaState,
  index: number,
  failure: Failed,
  nowMs: number,
): SagaState {
  const planned = plan.steps[index] as PlannedStep
  const { error, isFinal = false, busyMs = 0 } = failure
  const { startedAtMs = nowMs } = before.steps[index] ?? {}
  // A wait that a busy callee has asked for counts as no failure, if it ends within the time limit.
  const endMs = startedAtMs + (plan.timeoutMs ?? planned.timeoutMs)
  const isWaiting = busyMs > 0 && nowMs + busyMs < endMs
  const state = withStep(before, index, (step) => {
    const mayHaveApplied = !error.isBeforeCall || Boolean(step.ongoing)
    return {
      ...step,
      endedAtMs: nowMs,
      status: 'waiting',
      failures: (step.failures ?? 0) + (isWaiting ? 0 : 1),
      ...trackRejections(step, failure),
      ...(mayHaveApplied && { doubt: true }),
      error,
      failed: withFailure(step.failed, { attempt: step.attempts, atMs: nowMs, error }),
    }
  })
  const { failures = 0, doubt = false } = state.steps[index] ?? {}
  const { parkAfter, attemptsMax } = planned.retry
  const failuresMax = mustGoForward(planned, doubt) ? parkAfter : attemptsMax
  if (!isFinal && failures < failuresMax) return state
  return abandonStep(state, planned, index, error, nowMs, !isFinal)
}

/**
 * `rejected` records that the callee has turned away every attempt up to `rejected.attempt`, so that none has had an
 * effect. This extends it to the present attempt, unless that or an earlier one may have taken effect.
 */
function trackRejections(
  { rejected, doubt, attempts }: StepState,
  { rejectedWith, isThrottled, error }: Failed,
): Pick<StepState, 'rejected'> {
  const isUnbroken = rejected?.attempt === attempts - 1
  const isHarmless = rejectedWith !== undefined || isThrottled || (error.isBeforeCall && isUnbroken)
  if (!isHarmless || (doubt && !isUnbroken)) return {}
  const status = rejectedWith ?? (isUnbroken ? rejected?.status : undefined)
  return { rejected: { status, attempt: attempts } }
}

export function recordUndoResult(
  plan: SagaPlan,
  before: SagaState,
  index: number,
  stepResult: StepResult,
  nowMs: number,
): SagaState {
  const planned = plan.steps[index]
  if (planned === undefined) return before
  if (stepResult.kind === 'done') {
    return withStep(before, index, ({ error: _, ...step }) => ({
      ...step,
      undoEndedAtMs: nowMs,
      status: 'undone',
    }))
  }
  const error: StepError =
    stepResult.kind === 'failed'
      ? stepResult.error
      : { code: 'refused', message: stepResult.reason, outcome: 'invalid' }
  const state = withStep(before, index, ({ crashes: _, ...step }) => ({
    ...step,
    undoEndedAtMs: nowMs,
    failures: (step.failures ?? 0) + 1,
    error,
    failed: withFailure(step.failed, {
      attempt: step.undoAttempts ?? 1,
      atMs: nowMs,
      phase: 'compensate',
      error,
    }),
  }))
  const failures = state.steps[index]?.failures ?? 0
  const isFinal = stepResult.kind === 'refused' || stepResult.isFinal === true
  const isExhausted = isFinal || failures >= planned.retry.parkAfter
  return isExhausted ? park(state, planned.name, error.message, nowMs, !isFinal) : state
}
