/**
 * Backpressure for a burst of calls. While handlers wait for a turn of the event loop, a connection could deliver calls until
 * the queue is full, and a server with nothing to do would refuse them as overloaded.
 */
import type { TimeSlice } from '../../../runtime/lifecycle/time-slice.ts'
import type { ByteStream } from '../../../runtime/network.ts'

// Short, because cancellations and pings wait too.
const turnsMax = 8
const pauseMsMax = 200

/** @returns what to call after each arrival. It pauses the stream until the queued calls have had a chance to run. */
export function burstPause(
  stream: ByteStream,
  slice: TimeSlice,
  nowMs: () => number,
): (queue: { readonly queued: number } | undefined) => void {
  let isPaused = false
  async function pause(queue: { readonly queued: number }): Promise<void> {
    isPaused = true
    stream.pause(true)
    const endMs = nowMs() + pauseMsMax
    for (let turns = 0; turns < turnsMax && queue.queued > 0 && nowMs() < endMs; turns += 1) {
      await slice.next()
    }
    isPaused = false
    stream.pause(false)
  }
  return (queue) => {
    if (!isPaused && queue !== undefined && queue.queued > 0) void pause(queue)
  }
}
