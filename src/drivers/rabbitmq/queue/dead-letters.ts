/**
 * Lists and redrives the dead letters of one queue. Each operation scans the queue, and a listing caches its scan for later
 * pages.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { DeadLetter } from '../../../core/ports/queue-store.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { redrivenCopy } from '../wire/message.ts'
import type { Broker } from './broker.ts'
import { scanDeadLetters } from './dead-letter-scan.ts'
import type { OpenedQueue } from './opened-queue.ts'
import { publishToRoute } from './publish-to-route.ts'

export interface DeadLetters {
  list(after: string | undefined, limit: number): Promise<readonly DeadLetter[]>
  redrive(ids: readonly string[] | 'all', positions?: readonly string[]): Promise<number>
}

interface Listing {
  /** The position of the last letter that was given out. */
  readonly after: string
  readonly rest: readonly DeadLetter[]
  /** Whether no letter was left out to save memory. */
  readonly isWhole: boolean
  readonly expiry: Timer
}

const listedMax = 10_000
const cacheLengthMax = 32_000_000
const cacheTtlMs = 5_000

const byPosition = (left: DeadLetter, right: DeadLetter): number =>
  left.position < right.position ? -1 : 1

export function createDeadLetters(broker: Broker, queue: OpenedQueue): DeadLetters {
  const { clock, timers } = broker.runtime
  let last: Promise<unknown> = Promise.resolve()
  let listing: Listing | undefined

  /** Concurrent scans would each see only some of the messages. */
  function serialize<Value>(work: () => Promise<Value>): Promise<Value> {
    const result = last.then(work)
    last = result.catch(() => {}) // its caller gets the error
    return result
  }

  function clearCache(): void {
    listing?.expiry.cancel()
    listing = undefined
  }

  /**
   * Scans for the dead letters after the position `after`. The queue is not in order of position, so all are read and
   * then sorted. Whenever the bodies exceed `cacheLengthMax`, the later half is dropped, but at least `limit` are kept.
   * The scan's callback always returns `false`, which leaves the letter in the queue.
   */
  async function collect(after: string, limit: number): Promise<Omit<Listing, 'after' | 'expiry'>> {
    const letters = new Map<string, DeadLetter>()
    let length = 0
    /** Dead letters after this position are omitted. */
    let end: string | undefined
    const options = { countMax: listedMax, writes: false }
    await scanDeadLetters(broker, queue, options, ({ received: _, source: __, ...letter }) => {
      if (letter.position <= after || (end !== undefined && letter.position > end)) return false
      letters.set(`${letter.position} ${letter.message.id}`, letter)
      length += letter.message.body.length
      if (length < cacheLengthMax || letters.size < 2 * limit) return false
      end = [...letters.values()].sort(byPosition)[Math.ceil(letters.size / 2) - 1]?.position ?? ''
      for (const [key, { position, message }] of letters) {
        if (position <= end) continue
        letters.delete(key)
        length -= message.body.length
      }
      return false
    }).catch((cause: unknown) => {
      if (outcomeOf(cause) !== 'unknown') throw cause
      throw new UnavailableError(`the dead letters were not listed: ${errorMessage(cause)}`, {
        cause,
      })
    })
    return { rest: [...letters.values()].sort(byPosition), isWhole: end === undefined }
  }

  async function list(after: string, limit: number): Promise<readonly DeadLetter[]> {
    const cached = listing?.after === after ? listing : undefined
    const isEnough = cached !== undefined && (cached.isWhole || cached.rest.length >= limit)
    const { rest, isWhole } = isEnough ? cached : await collect(after, limit)
    const page = rest.slice(0, limit)
    clearCache()
    if (rest.length > limit) {
      const expiry = timers.schedule(cacheTtlMs, clearCache, { background: true })
      listing = { after: page.at(-1)?.position ?? '', rest: rest.slice(limit), isWhole, expiry }
    }
    return page
  }

  async function redrive(
    ids: ReadonlySet<string> | undefined,
    positions: readonly string[] | undefined,
  ): Promise<number> {
    const ready = queue.topology.consumed()
    const options = { countMax: Number.POSITIVE_INFINITY, writes: true }
    let moved = 0
    clearCache()
    await scanDeadLetters(broker, queue, options, async ({ message, position, received }) => {
      if (ids?.has(message.id) === false || positions?.includes(position) === false) return false
      if (await queue.depth.isFull()) return false
      const stored = await publishToRoute(broker, ready, redrivenCopy(received, clock.wallMs()))
      if (stored === 'full') return false
      await stored.lasting
      moved += 1
      return true
    }).catch((cause: unknown) => {
      if (moved === 0) throw cause
      const message = `the redrive failed after ${moved} dead letters; repeat it: ${errorMessage(cause)}`
      throw new OutcomeUnknownError(message, { cause })
    })
    return moved
  }

  return {
    list: (after, limit) => serialize(() => list(after ?? '', limit)),
    redrive: (ids, positions) =>
      serialize(() => redrive(ids === 'all' ? undefined : new Set(ids), positions)),
  }
}
