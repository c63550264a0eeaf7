/**
 * Optimistic concurrency for sessions: the writes of one process to one session go one after the other, so only
 * processes can conflict with each other. The loser of a conflict backs off and tries again.
 */
import { StoreBusyError } from '../../../core/errors/errors.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

/** @throws `busy`: too many wait for this key, or other processes won every time. */
export type WriteQueue = <Result>(
  key: string,
  attempt: () => Promise<Result | 'conflict'>,
) => Promise<Result>

const waitersMax = 1_000
const attemptsMax = 100
const backoff = { baseMs: 2, capMs: 200 }

export function createWriteQueue({ timers, random }: Runtime, subject: string): WriteQueue {
  const queues = new Map<string, { last: Promise<unknown>; waiters: number }>()

  async function retryOnConflict<Result>(
    attempt: () => Promise<Result | 'conflict'>,
  ): Promise<Result> {
    for (let failures = 1; failures <= attemptsMax; failures += 1) {
      const result = await attempt()
      if (result !== 'conflict') return result
      await sleep(timers, backoffMs(backoff, random, 'session-conflict', failures))
    }
    throw new StoreBusyError(
      `other processes changed ${subject} during each of ${attemptsMax} attempts; retry the call`,
    )
  }

  return async (key, attempt) => {
    const queue = queues.get(key) ?? { last: Promise.resolve(), waiters: 0 }
    if (queue.waiters >= waitersMax) {
      throw new StoreBusyError(`${waitersMax} changes of ${subject} are already waiting`)
    }
    const leave = (): void => {
      queue.waiters -= 1
      if (queue.waiters === 0) queues.delete(key)
    }
    const result = queue.last.then(() => retryOnConflict(attempt))
    queue.last = result.then(leave, leave)
    queue.waiters += 1
    queues.set(key, queue)
    return result
  }
}
