/**
 * Inspects the causes of an error that user code has thrown.
 */
import { isHoldfastError, isRefusal } from './errors.ts'

const causesMax = 10_000

/** The thrown value, and the errors that it wraps. */
export function listCauses(thrown: unknown): unknown[] {
  const errors = new Set([thrown])
  try {
    for (const error of errors) {
      if (errors.size > causesMax) break
      const { cause, errors: members } = (error ?? {}) as AggregateError
      for (const inner of [cause, members].flat()) errors.add(inner)
    }
  } catch {
    // A getter or a proxy threw, so that error names no further cause.
  }
  return [...errors]
}

/** During a shutdown, such an error is an interruption. A refusal is the user's decision, whatever its cause. */
export const isCausedByClosed = (thrown: unknown): boolean =>
  !isRefusal(thrown) &&
  listCauses(thrown).some((error) => isHoldfastError(error) && error.code === 'closed')
