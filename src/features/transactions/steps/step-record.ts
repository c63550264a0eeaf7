/**
 * What sagas and the commit protocols both store about a step, and how `find` shows it.
 */
import { describeError, errorFields, errorMessage } from '../../../core/errors/describe-error.ts'
import { shorten } from '../../../core/errors/shorten.ts'
import type { DurableView } from '../../../core/ports/durable.ts'

export interface StepError {
  readonly code: string
  readonly message: string
  /** The outcome of the whole attempt. In records of 0.2 it is that of the call that threw. */
  readonly outcome: 'not-applied' | 'unknown' | 'invalid'
  /** The stack traces of the error and its causes. */
  readonly stack?: string
  /** The input could not be prepared, so the step was not called. In records of `node.saga()`, also set if the step declared that it had no effect. */
  readonly isBeforeCall?: true
}

export interface FailedAttempt {
  readonly attempt: number
  readonly atMs: number
  /** Set for a compensation, or for a phase of a commit. */
  readonly phase?: string
  /** A stack is left out if the next attempt has the same one. */
  readonly error: StepError
  readonly hasNextStack?: true
}

/** Gives a copy of a stored result. */
export type ResultReader = (stored: unknown, step: string, index: number) => unknown

const messageMax = 500
const stackMax = 2_000

/** Never throws. */
export function toStepError(error: unknown, outcome: StepError['outcome']): StepError {
  const { error: text, errorCode = 'error', errorStack } = errorFields(error)
  const causesAt = describeError(error).cause === undefined ? -1 : text.indexOf('; caused by: ')
  const message = errorMessage(error) + (causesAt === -1 ? '' : text.slice(causesAt))
  return {
    code: errorCode,
    message: shorten(message, messageMax),
    outcome,
    ...(errorStack !== undefined && { stack: shorten(errorStack, stackMax) }),
  }
}

const failedMax = 10
/** The limit for all attempts of a step together, because the record is rewritten with every step. */
const stacksLengthMax = 3 * stackMax

/** Adds a failure to the history of a step, and drops the oldest attempts and stacks that exceed its limits. */
export function withFailure(
  before: readonly FailedAttempt[] | undefined = [],
  last: FailedAttempt,
): readonly FailedAttempt[] {
  const all = [...before.slice(1 - failedMax), last]
  let length = 0
  let nextStack: string | undefined
  for (let index = all.length - 1; index >= 0; index -= 1) {
    const failure = all[index] as FailedAttempt
    if (failure.hasNextStack) continue
    const { stack, ...error } = failure.error
    const isSameStack = stack !== undefined && stack === nextStack
    if (isSameStack) all[index] = { ...failure, error, hasNextStack: true }
    else length += stack?.length ?? 0
    if (length > stacksLengthMax) all[index] = { ...failure, error }
    nextStack = stack
  }
  return all
}

/** The fields of an event about a failed step. */
export function stepErrorFields({ message, code, stack }: StepError): Record<string, string> {
  return {
    error: message,
    ...(code !== 'error' && { errorCode: code }),
    ...(stack !== undefined && { errorStack: stack }),
  }
}

interface StepRecord {
  readonly name: string
  readonly status: string
  readonly attempts: number
  readonly address?: string
  readonly startedAtMs?: number
  readonly endedAtMs?: number
  readonly undoEndedAtMs?: number
  readonly error?: StepError
}

export function toStepView(step: StepRecord): DurableView<unknown>['steps'][number] {
  const { name, status, attempts, address, startedAtMs, error } = step
  const endedAtMs = step.undoEndedAtMs ?? step.endedAtMs
  return {
    name,
    status,
    attempts,
    ...(address !== undefined && { address }),
    ...(startedAtMs !== undefined && { startedAtMs }),
    ...(endedAtMs !== undefined && { endedAtMs }),
    ...(error && { error: error.message }),
    ...(error?.stack && { errorStack: error.stack }),
  }
}
