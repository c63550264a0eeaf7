/**
 * Backpressure for a burst of calls. While handlers wait for a turn of the event loop, a connection could deliver calls until
 * the queue is full, and a server with nothing to do would refuse them as overloaded.
 */
import type { ByteStream } from '../../../../core/runtime/network.ts'
import type { ExecutionContext } from './execution.ts'
import type { ServerCall } from './server-call.ts'

// Short, because cancellations and pings wait too.
const turnsMax = 8
const pauseMsMax = 200
/** Deadlines are sent as durations, so the time that a call spends in the socket is not counted. It must be a small part. */
const timeoutShareMax = 0.05

/** Passes each call to `arrived`, and pauses the stream until the queued calls have had a chance to run. */
export function withBurstPause(
  stream: ByteStream,
  { slice, nowMs }: Pick<ExecutionContext, 'slice' | 'nowMs'>,
  arrived: (call: ServerCall) => void,
): (call: ServerCall) => void {
  let isPaused = false
  async function pause(queue: { readonly waiting: number }, timeoutMs: number): Promise<void> {
    isPaused = true
    stream.pause(true)
    const endMs = nowMs() + Math.min(pauseMsMax, timeoutShareMax * timeoutMs)
    for (let turns = 0; turns < turnsMax && queue.waiting > 0 && nowMs() < endMs; turns += 1) {
      await slice.next()
    }
    isPaused = false
    stream.pause(false)
  }
  return (call) => {
    arrived(call)
    const queue = call.served?.group.queue
    if (!isPaused && queue !== undefined && queue.waiting > 0)
      void pause(queue, call.request.remainingMs)
  }
}
