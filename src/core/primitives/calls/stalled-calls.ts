/**
 * Counts the calls that hang, so that a concurrency limit can leave them out. It is for background work that has no key to
 * tell a bad tenant from a good one, where a few hanging calls would otherwise hold every slot until their timeouts.
 *
 * A call is stalled when it has taken much longer than the fastest recent one. A dependency that is merely saturated slows all
 * calls alike, so it stalls none and gets no more load.
 */
import type { Timer } from '../../runtime/clock.ts'
import type { Runtime } from '../../runtime/runtime.ts'

const stalledMax = 1_000
const stalledBytesMax = 32 * 1_048_576
const stalledAfterMinMs = 250
const slowdownFactor = 4
const samplesMax = 16

/** Call it once. Only calls that succeeded show how fast the dependency is. */
export type EndCall = (hasSucceeded: boolean) => void

export class StalledCalls {
  readonly #runtime: Pick<Runtime, 'clock' | 'timers'>
  readonly #onChange: () => void
  readonly #recentMs: number[] = []
  #count = 0
  #bytes = 0

  /** @param onChange is called when `count` has changed. */
  constructor(runtime: Pick<Runtime, 'clock' | 'timers'>, onChange: () => void) {
    this.#runtime = runtime
    this.#onChange = onChange
  }

  /** The slots to add to the limit. */
  get count(): number {
    return this.#count
  }

  /** @param bytesOf gives the memory that the call holds. It is asked only of a call that stalls. */
  begin(bytesOf: () => number): EndCall {
    const { clock, timers } = this.#runtime
    const beganMs = clock.monotonicMs()
    let bytes: number | undefined
    let isStalled = false
    const checkIn = (delayMs: number): Timer =>
      timers.schedule(delayMs, check, { background: true })
    const check = (): void => {
      if (clock.monotonicMs() - beganMs >= this.#stalledAfterMs()) {
        bytes ??= bytesOf()
        isStalled = this.#count < stalledMax && this.#bytes + bytes <= stalledBytesMax
      }
      if (isStalled) this.#add(1, bytes ?? 0)
      else timer = checkIn(stalledAfterMinMs)
    }
    let timer = checkIn(stalledAfterMinMs)
    return (hasSucceeded) => {
      timer.cancel()
      if (hasSucceeded) this.#recentMs.push(clock.monotonicMs() - beganMs)
      if (this.#recentMs.length > samplesMax) this.#recentMs.shift()
      if (isStalled) this.#add(-1, -(bytes ?? 0))
    }
  }

  #stalledAfterMs(): number {
    if (this.#recentMs.length === 0) return 0
    return slowdownFactor * Math.min(...this.#recentMs)
  }

  #add(count: number, bytes: number): void {
    this.#count += count
    this.#bytes += bytes
    this.#onChange()
  }
}
