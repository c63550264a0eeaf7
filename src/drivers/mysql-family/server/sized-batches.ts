/**
 * Retries a batch with fewer bytes if the server refuses its transaction as too large.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, isHoldfastError } from '../../../core/errors/errors.ts'
import { batchBytesMin, createByteLimits } from '../../shared/connection/byte-limits.ts'
import { errnoOf, isTooLarge } from './errors.ts'

/**
 * @param names the job names, queue or task whose limit applies.
 * @param run changes about `bytes` of rows that the server chooses, and all of its writes.
 * @param writes how many rows the caller has chosen. It must split them after an `InvalidArgumentError`.
 */
export type SizedBatch = <Result>(
  names: readonly string[],
  run: (bytes: number) => Promise<Result>,
  writes?: number,
) => Promise<Result>

/** `KILL QUERY`, and MariaDB's `max_statement_time`. */
const timeErrors: readonly unknown[] = [1317, 1969]

export function createSizedBatch(report: (error: unknown) => void): SizedBatch {
  const limits = createByteLimits(
    (error) =>
      isTooLarge(error) ||
      timeErrors.includes(errnoOf(error)) ||
      (isHoldfastError(error) && error.outcome === 'unknown'),
  )
  const send: SizedBatch = async (names, run, writes = 0) => {
    const bytes = limits.current(names)
    try {
      return await limits.use(names, run)
    } catch (error) {
      const canShrink = names.length > 0 && (writes > 0 || bytes > batchBytesMin)
      if (!isTooLarge(error) || (!canShrink && writes <= 1)) throw error
      report(error)
      try {
        if (canShrink) return await (writes > 0 ? run(0) : send(names, run))
      } catch (next) {
        // Group Replication also gives 3100 when a member loses its group, so the first outcome may be unknown.
        if (!isTooLarge(next) || writes <= 1) throw error
      }
      throw new InvalidArgumentError(errorMessage(error), { cause: (error as Error).cause })
    }
  }
  return send
}
