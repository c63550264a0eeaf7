/**
 * An in-process FIFO semaphore that limits the number of concurrent handlers.
 */
import { onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'

export interface LocalSemaphore {
  readonly count: number
  /** @returns `false` if the signal has aborted first. The caller then has nothing to release. */
  acquire(signal?: AbortSignal): Promise<boolean>
  release(): void
  inUse(): number
}

export function createLocalSemaphore(count: number): LocalSemaphore {
  let free = count
  const waiters: (() => void)[] = []
  const wait = (signal: AbortSignal | undefined): Promise<boolean> =>
    new Promise((resolve) => {
      function grant(): void {
        stopListening?.()
        resolve(true)
      }
      function giveUp(): void {
        stopListening?.()
        waiters.splice(waiters.indexOf(grant), 1)
        resolve(false)
      }
      const stopListening = signal && onAbort(signal, giveUp)
      waiters.push(grant)
    })
  return {
    count,
    inUse: () => count - free,
    async acquire(signal) {
      if (signal?.aborted) return false
      if (free === 0) return wait(signal)
      free -= 1
      return true
    },
    release() {
      const next = waiters.shift()
      if (next === undefined) free += 1
      else next()
    },
  }
}
