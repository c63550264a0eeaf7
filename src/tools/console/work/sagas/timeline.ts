/**
 * The steps of a stored transaction as a timeline, with their results and failed attempts.
 */

import type { BranchState } from '../../../../features/transactions/coordinator/state.ts'
import {
  isFailingBranch,
  isFailingStep,
} from '../../../../features/transactions/find-transactions/progress.ts'
import type { RollbackCause, StepState } from '../../../../features/transactions/saga/state.ts'
import type {
  FailedAttempt,
  StepError,
} from '../../../../features/transactions/steps/step-record.ts'
import type { WorkAttempt, WorkFact, WorkStep } from '../types.ts'

export interface TimelineContext {
  /** No further step will run forward. */
  readonly isOver: boolean
  readonly parkedAt: string | undefined
  /** Why the saga rolled back. Compensation erases the step's error, so this is the only copy. */
  readonly cause?: RollbackCause | undefined
}

function toAttempt(
  error: StepError,
  attempt: number | undefined,
  endedAtMs: number | undefined,
): WorkAttempt {
  const { code, message, stack } = error
  return {
    attempt,
    endedAtMs,
    status: code === 'refused' ? 'refused' : 'failed',
    error: message,
    stack,
  }
}

/** Consecutive attempts with one stack store it only in the last of them. The earlier ones have `hasNextStack`. */
function toAttempts(
  failed: readonly FailedAttempt[] = [],
): (WorkAttempt & Pick<FailedAttempt, 'phase'>)[] {
  return failed.map(({ error, attempt, atMs, phase }, at) => {
    const stack = failed.slice(at).find(({ hasNextStack }) => !hasNextStack)?.error.stack
    return {
      ...toAttempt({ ...error, ...(stack && { stack }) }, attempt, atMs),
      ...(phase && { phase }),
    }
  })
}

/** A refusal is not in the history, and records of 0.2 have none. */
function withLastError(
  list: readonly WorkAttempt[],
  error: StepError | undefined,
  attempt: number,
  atMs: number | undefined,
) {
  if (error === undefined || list.at(-1)?.error === error.message) return list
  return [...list, toAttempt(error, attempt, atMs)]
}

const branchFacts = (
  { address }: Pick<BranchState, 'name' | 'address'>,
  attempts: number,
  label = 'Attempts',
): WorkFact[] => [
  ...(address === undefined ? [] : [{ label: 'Address', text: address }]),
  ...(attempts === 0 ? [] : [{ label, text: String(attempts) }]),
]

function forwardError(step: StepState, { cause }: TimelineContext): StepError | undefined {
  if (step.undoAttempts === undefined) return step.error
  if (cause === undefined || !('step' in cause) || cause.step !== step.name) return undefined
  if (cause.kind === 'failed') return cause.error
  return { code: 'refused', message: cause.reason, outcome: 'not-applied' }
}

/** Once compensation has begun, the stored status describes the compensation, so the step's own end is inferred. */
function forwardStatus(step: StepState, { isOver, parkedAt }: TimelineContext): string {
  const { name, status, attempts, error, undoAttempts } = step
  if (undoAttempts !== undefined) {
    const isInDoubt = step.doubt !== undefined && !('result' in step)
    return isInDoubt ? 'in-doubt' : 'completed'
  }
  if (status === 'done') return 'completed'
  if (status === 'failed') return error?.code === 'refused' ? 'refused' : 'failed'
  if (status !== 'waiting') return status
  if (attempts === 0) return isOver ? 'not-run' : 'not-started'
  if (isOver || parkedAt === name) return 'failed'
  return isFailingStep(step) ? 'retrying' : 'waiting'
}

function compensationStatus(step: StepState, isRunning: boolean): string {
  if (isRunning) return isFailingStep(step) ? 'retrying' : 'running'
  if (step.status === 'undone') return 'completed'
  return step.status === 'skipped' ? 'skipped' : 'failed'
}

function toForwardStep(step: StepState, context: TimelineContext): WorkStep {
  const { name, status, startedAtMs, endedAtMs, attempts } = step
  const history = toAttempts(step.failed).filter(({ phase }) => phase === undefined)
  return {
    type: 'step',
    label: name,
    facts: branchFacts(step, attempts),
    status: forwardStatus(step, context),
    startedAtMs,
    endedAtMs: status === 'running' ? undefined : endedAtMs,
    value: step.result === undefined ? undefined : { json: step.result },
    attemptList: withLastError(history, forwardError(step, context), attempts, endedAtMs),
  }
}

/** @returns `undefined` if the step's compensation has not begun. */
function toCompensation(step: StepState, { parkedAt }: TimelineContext): WorkStep | undefined {
  const { name, status, undoAttempts, undoStartedAtMs, undoEndedAtMs } = step
  if (undoAttempts === undefined) return undefined
  const history = toAttempts(step.failed).filter(({ phase }) => phase !== undefined)
  const isRunning = status === 'undoing' && parkedAt !== name
  const lastError = undoEndedAtMs === undefined ? undefined : step.error
  return {
    type: 'compensation',
    label: name,
    facts: branchFacts(step, undoAttempts),
    startedAtMs: undoStartedAtMs,
    status: compensationStatus(step, isRunning),
    endedAtMs: isRunning ? undefined : undoEndedAtMs,
    attemptList: withLastError(history, lastError, undoAttempts, undoEndedAtMs),
  }
}

/** The steps in their order, and then the compensations in theirs, which is the reverse. */
export function sagaTimeline(
  steps: readonly StepState[],
  context: TimelineContext,
): readonly WorkStep[] {
  const forward = steps.map((step) => toForwardStep(step, context))
  const compensations = steps.toReversed().flatMap((step) => toCompensation(step, context) ?? [])
  return [...forward, ...compensations]
}

function branchStatus(step: BranchState, context: TimelineContext, hasEnded: boolean): string {
  if (context.parkedAt === step.name) return 'failed'
  if (isFailingBranch(step)) return hasEnded ? 'failed' : 'retrying'
  if (step.status === 'waiting') return context.isOver ? 'not-run' : 'not-started'
  if (step.status === 'done') return 'completed'
  return step.status === 'undone' ? 'rolled-back' : step.status
}

export function commitTimeline(
  steps: readonly BranchState[],
  context: TimelineContext,
  hasEnded: boolean,
): readonly WorkStep[] {
  return steps.map((step) => {
    const { name, startedAtMs, endedAtMs, result, error, failed, attempts } = step
    const history = toAttempts(failed).map(({ phase, ...attempt }) => ({
      ...attempt,
      error: `${phase}: ${attempt.error}`,
    }))
    const isInHistory = error?.message === failed?.at(-1)?.error.message
    const lastError = isInHistory ? undefined : error
    return {
      type: 'participant',
      label: name,
      startedAtMs,
      endedAtMs,
      facts: branchFacts(step, attempts, 'Phase 2 attempts'),
      status: branchStatus(step, context, hasEnded),
      value: result === undefined ? undefined : { json: result },
      attemptList: withLastError(history, lastError, Math.max(1, attempts), endedAtMs),
    }
  })
}
