/**
 * An in-process FIFO semaphore that limits the number of concurrent handlers.
 */
export interface Slots {
  take(): Promise<void>
  give(): void
}

export function slots(count: number): Slots {
  let free = count
  const line: (() => void)[] = []
  return {
    async take() {
      if (free > 0) free -= 1
      else await new Promise<void>((resolve) => line.push(resolve))
    },
    give() {
      const next = line.shift()
      if (next === undefined) free += 1
      else next()
    },
  }
}
