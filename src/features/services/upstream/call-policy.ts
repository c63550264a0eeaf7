/**
 * The option `policy` of an upstream. Its rules wrap a whole call, with all its attempts, and never repeat a call that is not safe
 * to repeat.
 */
import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { Repeats } from '../../../core/resilience/executor.ts'
import { callLimits, type LimitedRunOptions, type Policy } from '../../../core/resilience/policy.ts'
import type { CallContext, CallScope } from './balanced-call.ts'

interface GuardedCall<Result> {
  readonly signal: AbortSignal | undefined
  readonly repeats: Repeats
  send(signal: AbortSignal | undefined): Promise<Result>
  /** Whether an error of the user's client, such as a 404 of axios, shows a server that works. */
  isAnswer?(error: unknown): boolean
}

/** The rules take it for a success. */
class Answer {
  readonly error: unknown

  constructor(error: unknown) {
    this.error = error
  }
}

export function withPolicy<Result>(
  policy: Policy | undefined,
  { runtime: { clock } }: CallContext,
  { deadlineMs }: CallScope,
  { signal, repeats, send, isAnswer }: GuardedCall<Result>,
): Promise<Result> {
  if (policy === undefined) return send(signal)
  const remainingMs = (): number => Math.max(0, deadlineMs - clock.monotonicMs())
  const options: LimitedRunOptions<Result | Answer> = {
    ...(signal && { signal }),
    singleCall: true,
    [callLimits]: { repeats, remainingMs },
  }
  function toAnswer(error: unknown): Answer {
    if (isHoldfastError(error) || !isAnswer?.(error)) throw error
    return new Answer(error)
  }
  return policy
    .run<Result | Answer>((attempt) => send(attempt.signal).catch(toAnswer), options)
    .then((result) => (result instanceof Answer ? Promise.reject(result.error) : result))
}
