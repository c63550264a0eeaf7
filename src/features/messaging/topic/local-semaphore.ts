/**
 * An in-process FIFO semaphore that limits the number of concurrent handlers.
 */
import { onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'

export class LocalSemaphore {
  readonly count: number
  readonly #waiters: (() => void)[] = []
  #free: number

  constructor(count: number) {
    this.count = count
    this.#free = count
  }

  inUse(): number {
    return this.count - this.#free
  }

  /** @returns `false` if the signal has aborted first. The caller then has nothing to release. */
  async acquire(signal?: AbortSignal): Promise<boolean> {
    if (signal?.aborted) return false
    if (this.#free === 0) return this.#wait(signal)
    this.#free -= 1
    return true
  }

  release(): void {
    const next = this.#waiters.shift()
    if (next === undefined) this.#free += 1
    else next()
  }

  #wait(signal: AbortSignal | undefined): Promise<boolean> {
    return new Promise((resolve) => {
      function grant(): void {
        stopListening?.()
        resolve(true)
      }
      const abandon = (): void => {
        stopListening?.()
        this.#waiters.splice(this.#waiters.indexOf(grant), 1)
        resolve(false)
      }
      const stopListening = signal && onAbort(signal, abandon)
      this.#waiters.push(grant)
    })
  }
}
