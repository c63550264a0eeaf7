/**
 * Checks that a per-record function is not `async`. It is not awaited, so its promise would be treated as a value, and a
 * rejection would crash one worker after another.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireFunction } from '../../../core/options/arguments.ts'

/** @throws {InvalidArgumentError} */
export function requireSynchronous(subject: string, value: unknown): void {
  requireFunction(subject, value)
  if (!Object.prototype.toString.call(value).startsWith('[object Async')) return
  throw new InvalidArgumentError(`${subject} is async; expected a function that returns at once`)
}

/** A function that is not declared `async` can still return a promise. Its rejection must not end the process. */
export function requireSyncResult<Result>(subject: string, result: Result): Result {
  if (!(result instanceof Promise)) return result
  result.catch(() => {})
  throw new InvalidArgumentError(`${subject} returned a promise; expected it to return at once`)
}
