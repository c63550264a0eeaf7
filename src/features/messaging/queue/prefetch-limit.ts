/**
 * Limits in size what a consumer with `prefetch` or batches takes beyond its handler calls. The size of the next messages is
 * estimated from the latest ones.
 */
import type { QueueMessage, TakeLimit } from '../../../core/ports/queue-store.ts'
import { type ReadAhead, sizeOfMessage } from '../../../core/primitives/calls/read-ahead.ts'

export interface PrefetchLimit extends TakeLimit {
  onDelivered(message: QueueMessage): void
  onSettled(message: QueueMessage): void
}

/** Assumed until a message has arrived. */
const largestSize = 262_144
/** The weight of each message in the moving average. */
const smoothing = 1 / 16

export function createPrefetchLimit(readAhead: ReadAhead, callsMax: number): PrefetchLimit {
  let averageSize: number | undefined
  let reserved = 0

  function release(): void {
    readAhead.add(-reserved)
    reserved = 0
  }

  return {
    reserve({ free, inFlight, responseSizeMax = Number.POSITIVE_INFINITY }) {
      release()
      const size = Math.ceil(averageSize ?? largestSize)
      const room = readAhead.room()
      const fitting = responseSizeMax <= room ? free : Math.floor(room / size)
      const count = Math.min(free, Math.max(fitting, callsMax - inFlight))
      reserved = Math.min(count * size, responseSizeMax)
      readAhead.add(reserved)
      return count
    },
    release,
    onDelivered(message) {
      const size = sizeOfMessage(message)
      averageSize =
        averageSize === undefined ? size : averageSize + (size - averageSize) * smoothing
      readAhead.add(size)
    },
    onSettled: (message) => readAhead.add(-sizeOfMessage(message)),
  }
}
