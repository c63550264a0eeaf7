/**
 * Interceptors: functions around every call of a client or a service. The first of a list is the outermost.
 * For a stream, `input` or the result of `next` is the async iterable, and an interceptor may wrap it.
 */

import { isApplicationError } from '../../../core/errors/application-errors.ts'
import { outcomeOf } from '../../../core/errors/errors.ts'
import { afterPossibleEffect, escapedError } from '../../../core/errors/inner-outcome.ts'
import { requireFunction, requireList } from '../../../core/options/arguments.ts'

export interface Intercepted {
  readonly service: string
  readonly procedure: string
  readonly input: unknown
}

/**
 * Middleware around a call. `next(call)` continues with the call or a changed copy, and the return value is the
 * response.
 */
export type Interceptor<Call> = (
  call: Call & Intercepted,
  next: (call: Call & Intercepted) => Promise<unknown>,
) => unknown

export function intercept<Call>(
  interceptors: readonly Interceptor<Call>[],
  first: Call & Intercepted,
  innermost: (call: Call & Intercepted) => unknown,
): Promise<unknown> {
  async function from(index: number, call: Call & Intercepted): Promise<unknown> {
    const interceptor = interceptors[index]
    if (interceptor === undefined) return innermost(call)
    return interceptor(call, (changed = call) => from(index + 1, changed))
  }
  return from(0, first)
}

/**
 * `intercept` for a client. Its error says that nothing happened only if no `next` may have taken effect, and the error is
 * that of a `next` or one that an interceptor constructed.
 */
export async function interceptCall<Call>(
  interceptors: readonly Interceptor<Call>[],
  first: Call & Intercepted,
  send: (call: Call & Intercepted) => unknown,
): Promise<unknown> {
  const notApplied: unknown[] = []
  let sent = 0
  try {
    return await intercept(interceptors, first, async (last) => {
      sent += 1
      try {
        return await send(last)
      } catch (error) {
        if (outcomeOf(error) !== 'unknown') notApplied.push(error)
        throw error
      }
    })
  } catch (error) {
    if (sent > notApplied.length) throw afterPossibleEffect(error)
    throw notApplied.includes(error) || isApplicationError(error) ? error : escapedError(error)
  }
}

/** @throws {InvalidArgumentError} */
export function requireInterceptors(subject: string, list: readonly unknown[] | undefined): void {
  if (list === undefined || (Array.isArray(list) && list.length === 0)) return
  requireList(`interceptors ${subject}`, list, 100)
  for (const interceptor of list) requireFunction(`one of the interceptors ${subject}`, interceptor)
}
