/**
 * Runs a read again after a move or a schema change has invalidated it.
 */
import { DeadlineExceededError } from '../../../core/errors/errors.ts'
import type { Router } from '../map/router.ts'

/** Repeats for at most `timeoutMs` after the first failure, and reports each repeat. */
export async function repeatRead<Result>(
  { set: { name, node, timeoutMs } }: Router,
  read: (isRepeat: boolean) => Promise<Result>,
  canRepeat: (error: unknown) => boolean | Promise<boolean>,
): Promise<Result> {
  const { clock } = node.runtime
  let untilMs: number | undefined
  for (;;) {
    try {
      return await read(untilMs !== undefined)
    } catch (error) {
      if (!(await canRepeat(error))) throw error
      untilMs ??= clock.monotonicMs() + timeoutMs
      if (clock.monotonicMs() >= untilMs) {
        throw new DeadlineExceededError(
          'not-applied',
          `buckets of "${name}" kept moving, or its tables kept changing, for ${timeoutMs} ms`,
          { cause: error },
        )
      }
      node.observer.event('shardReadRepeated', { name, error })
    }
  }
}
