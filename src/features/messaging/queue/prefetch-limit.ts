/**
 * Limits in size what a consumer with `prefetch` or batches takes beyond its handler calls. The size of the next messages is
 * estimated from the latest ones.
 */
import type { QueueMessage, TakeLimit } from '../../../core/ports/queue-store.ts'
import { type ReadAhead, sizeOfMessage } from '../../../core/primitives/calls/read-ahead.ts'

/** Assumed until a message has arrived. */
const largestSize = 262_144
/** The weight of each message in the moving average. */
const smoothing = 1 / 16

export class PrefetchLimit implements TakeLimit {
  readonly #readAhead: ReadAhead
  readonly #callsMax: number
  #averageSize: number | undefined
  #reserved = 0

  constructor(readAhead: ReadAhead, callsMax: number) {
    this.#readAhead = readAhead
    this.#callsMax = callsMax
  }

  readonly reserve: TakeLimit['reserve'] = (request) => {
    const { free, inFlight, responseSizeMax = Number.POSITIVE_INFINITY } = request
    this.release()
    const size = Math.ceil(this.#averageSize ?? largestSize)
    const room = this.#readAhead.room()
    const fitting = responseSizeMax <= room ? free : Math.floor(room / size)
    // A free handler gets a message even if there is no room.
    const count = Math.min(free, Math.max(fitting, this.#callsMax - inFlight))
    this.#reserved = Math.min(count * size, responseSizeMax)
    this.#readAhead.add(this.#reserved)
    return count
  }

  readonly release = (): void => {
    this.#readAhead.add(-this.#reserved)
    this.#reserved = 0
  }

  onDelivered(message: QueueMessage): void {
    const size = sizeOfMessage(message)
    this.#averageSize =
      this.#averageSize === undefined
        ? size
        : this.#averageSize + (size - this.#averageSize) * smoothing
    this.#readAhead.add(size)
  }

  onSettled(message: QueueMessage): void {
    this.#readAhead.add(-sizeOfMessage(message))
  }
}
