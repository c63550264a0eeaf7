/**
 * Backpressure for a burst of calls. While handlers wait for a turn of the event loop, a connection could deliver calls until
 * the queue is full, and a server with nothing to do would refuse them as overloaded.
 *
 * A lasting overload must reach the queue. In the socket, calls are first in, first out, and their time is not counted, because
 * deadlines are sent as durations.
 */
import type { ByteStream } from '../../../../core/runtime/network.ts'
import type { ExecutionContext } from './execution.ts'
import type { ServerCall } from './server-call.ts'

// Short, because cancellations and pings wait too.
const turnsMax = 8
const pauseMsMax = 200
/** All pauses of one burst together take at most this part of a call's timeout. */
const timeoutShareMax = 0.25
/** A burst is over when no call has had to wait for this long. */
const burstGapMs = 1_000

/** Passes each call to `arrived`, and pauses the stream until the queued calls have had a chance to run. */
export function withBurstPause(
  stream: ByteStream,
  { slice, nowMs }: Pick<ExecutionContext, 'slice' | 'nowMs'>,
  arrived: (call: ServerCall) => void,
): (call: ServerCall) => void {
  let isPaused = false
  let pausedMs = 0
  let waitedAtMs = Number.NEGATIVE_INFINITY
  async function pause(queue: { readonly waiting: number }, limitMs: number): Promise<void> {
    isPaused = true
    stream.pause(true)
    const beganMs = nowMs()
    for (let turns = 0; turns < turnsMax && queue.waiting > 0; turns += 1) {
      if (nowMs() - beganMs >= limitMs) break
      await slice.next()
    }
    pausedMs += nowMs() - beganMs
    isPaused = false
    stream.pause(false)
  }
  return (call) => {
    arrived(call)
    const queue = call.served?.group.queue
    if (isPaused || queue === undefined || queue.waiting === 0) return
    if (call.startedMs - waitedAtMs > burstGapMs) pausedMs = 0
    waitedAtMs = call.startedMs
    const leftMs = timeoutShareMax * call.request.remainingMs - pausedMs
    if (leftMs > 0) void pause(queue, Math.min(pauseMsMax, leftMs))
  }
}
