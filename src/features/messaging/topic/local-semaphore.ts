/**
 * An in-process FIFO semaphore that limits the number of concurrent handlers.
 */
export interface LocalSemaphore {
  acquire(): Promise<void>
  release(): void
  inUse(): number
}

export function createLocalSemaphore(count: number): LocalSemaphore {
  let free = count
  const waiters: (() => void)[] = []
  return {
    inUse: () => count - free,
    async acquire() {
      if (free > 0) free -= 1
      else await new Promise<void>((resolve) => waiters.push(resolve))
    },
    release() {
      const next = waiters.shift()
      if (next === undefined) free += 1
      else next()
    },
  }
}
