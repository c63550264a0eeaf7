/**
 * A semaphore for the branches on one pool. A branch keeps its connection until the decision is written. If branches
 * took all connections, neither that write nor a recovery could use the pool, and all would wait for ever.
 */

import { LimitExceededError } from '../../../core/errors/errors.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { overflowAfterMs } from '../connection/overflow.ts'

const spareConnections = 2
/** A row that stays locked must not use up the server's connections, which recovery needs. */
const extraMax = 16
const waitersMax = 10_000

export interface PoolPermit {
  /** The holder must open its own connection. */
  readonly isOutsidePool: boolean
  /** Call it once. */
  release(): void
}

interface Semaphore {
  free: number
  /** The permits that are out beyond the limit. */
  extra: number
  readonly waiters: (() => void)[]
  /** Newest first, because that transaction has just made progress. */
  readonly urgent: ((permit: PoolPermit) => void)[]
  stallTimer?: { cancel(): void } | undefined
}

const semaphores = processWide('pool-share.permits', () => new WeakMap<object, Semaphore>())

/**
 * Grants permits in FIFO order. All holders may be waiting for the rows of an urgent caller, so urgent callers go first and
 * can exceed the limit: one at once, and one more whenever their queue stalls.
 */
export async function acquirePoolPermit(
  { timers }: Runtime,
  { pool, poolSize }: { readonly pool: object; readonly poolSize: number },
  isUrgent = false,
): Promise<PoolPermit> {
  const semaphore: Semaphore = semaphores.get(pool) ?? {
    free: Math.max(1, poolSize - spareConnections),
    extra: 0,
    waiters: [],
    urgent: [],
  }
  semaphores.set(pool, semaphore)
  const { waiters, urgent } = semaphore

  function watchStall(): void {
    semaphore.stallTimer?.cancel()
    if (urgent.length > 0)
      semaphore.stallTimer = timers.schedule(overflowAfterMs, () =>
        semaphore.extra < extraMax ? serveUrgent(extraPermit()) : watchStall(),
      )
  }

  function serveUrgent(permit: PoolPermit): void {
    urgent.shift()?.(permit)
    watchStall()
  }

  function extraPermit(): PoolPermit {
    semaphore.extra += 1
    return {
      isOutsidePool: semaphore.extra > 1 || poolSize <= spareConnections,
      release() {
        semaphore.extra -= 1
        if (semaphore.extra === 0 && urgent.length > 0) serveUrgent(extraPermit())
      },
    }
  }

  const permit: PoolPermit = {
    isOutsidePool: false,
    release() {
      if (urgent.length > 0) serveUrgent(permit)
      else if (waiters.length > 0) waiters.shift()?.()
      else semaphore.free += 1
    },
  }
  if ((isUrgent ? urgent : waiters).length >= waitersMax) {
    throw new LimitExceededError(`${waitersMax} branches wait for a connection already`)
  }
  if (semaphore.free > 0) {
    semaphore.free -= 1
    return permit
  }
  if (isUrgent && semaphore.extra === 0) return extraPermit()
  return new Promise((resolve) => {
    if (!isUrgent) waiters.push(() => resolve(permit))
    else if (urgent.unshift(resolve) === 1) watchStall()
  })
}
