/**
 * Cooperative yielding between calls of user code. Handlers that compute and are started one after another would otherwise
 * keep the event loop from running timers and I/O, and so starve heartbeats and lease renewals.
 */
import type { Timers } from '../clock.ts'
import type { Runtime } from '../runtime.ts'

export interface TimeSlice {
  /** Whether the event loop must get a turn first: `while (slice.isOver()) await slice.next()`. */
  isOver(): boolean
  next(): Promise<void>
}

const sliceMs = 20
const slices = new WeakMap<Timers, TimeSlice>()

/** One for each runtime, so that many streams or services together take no more than one of them would. */
export function getTimeSlice({ clock, timers }: Pick<Runtime, 'clock' | 'timers'>): TimeSlice {
  const existing = slices.get(timers)
  if (existing !== undefined) return existing
  let endMs = Number.NEGATIVE_INFINITY
  let nextTick: Promise<void> | undefined
  /** The first caller in a new slice always proceeds, however late it is. */
  let isFresh = false
  const slice: TimeSlice = {
    isOver() {
      if (!isFresh) return clock.monotonicMs() > endMs
      isFresh = false
      endMs = clock.monotonicMs() + sliceMs
      return false
    },
    next() {
      nextTick ??= new Promise((resolve) => {
        timers.defer(() => {
          nextTick = undefined
          isFresh = true
          resolve()
        })
      })
      return nextTick
    },
  }
  slices.set(timers, slice)
  return slice
}
