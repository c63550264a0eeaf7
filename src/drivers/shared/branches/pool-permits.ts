/**
 * A semaphore for the branches on one pool. A branch keeps its connection until the decision is written. If branches
 * took all connections, neither that write nor a recovery could use the pool, and all would wait for ever.
 */

import { LimitExceededError } from '../../../errors.ts'
import { processWide } from '../../../runtime/modules/process-wide.ts'

const spareConnections = 2
const waitersMax = 10_000
const semaphores = processWide(
  'pool-share.shares',
  () => new WeakMap<object, { free: number; readonly waiters: (() => void)[] }>(),
)

/**
 * Grants permits in FIFO order.
 * @returns a function that releases the permit. Call it once.
 */
export async function acquirePoolPermit(pool: object, size: number): Promise<() => void> {
  const semaphore = semaphores.get(pool) ?? {
    free: Math.max(1, size - spareConnections),
    waiters: [],
  }
  semaphores.set(pool, semaphore)
  if (semaphore.waiters.length >= waitersMax) {
    throw new LimitExceededError(`${waitersMax} branches wait for a connection already`)
  }
  if (semaphore.free > 0) semaphore.free -= 1
  else await new Promise<void>((resolve) => void semaphore.waiters.push(resolve))
  return () => {
    const next = semaphore.waiters.shift()
    if (next === undefined) semaphore.free += 1
    else next()
  }
}
