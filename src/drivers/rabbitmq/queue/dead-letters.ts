/**
 * Lists and redrives the dead letters of one queue. Each operation scans the queue, and a listing caches its scan for later
 * pages.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf, UnavailableError } from '../../../errors.ts'
import type { DeadLetter } from '../../../ports/queue-store.ts'
import type { Timer } from '../../../runtime/clock.ts'
import { redrivenCopy } from '../wire/message.ts'
import type { Broker } from './broker.ts'
import { passOver } from './letter-pass.ts'
import type { OpenedQueue } from './opened-queue.ts'
import { storeAlong } from './routed-store.ts'

export interface DeadLetters {
  list(after: string | undefined, limit: number): Promise<readonly DeadLetter[]>
  redrive(ids: readonly string[] | 'all'): Promise<number>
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
const keptLengthMax = 32_000_000
const keptMs = 5_000

const byPosition = (one: DeadLetter, other: DeadLetter): number =>
  one.position < other.position ? -1 : 1

export function deadLettersOf(broker: Broker, queue: OpenedQueue): DeadLetters {
  const { clock, timers } = broker.runtime
  let last: Promise<unknown> = Promise.resolve()
  let listing: Listing | undefined

  /** Concurrent scans would each see only some of the messages. */
  function inTurn<Value>(work: () => Promise<Value>): Promise<Value> {
    const own = last.then(work)
    last = own.catch(() => {}) // its caller gets the error
    return own
  }

  function forget(): void {
    listing?.expiry.cancel()
    listing = undefined
  }

  async function collect(after: string, limit: number): Promise<Omit<Listing, 'after' | 'expiry'>> {
    const found = new Map<string, DeadLetter>()
    let length = 0
    /** Dead letters after this position are omitted. */
    let end: string | undefined
    const options = { countMax: listedMax, writes: false }
    await passOver(broker, queue, options, ({ received: _, source: __, ...letter }) => {
      if (letter.position <= after || (end !== undefined && letter.position > end)) return false
      found.set(`${letter.position} ${letter.message.id}`, letter)
      length += letter.message.body.length
      if (length < keptLengthMax || found.size < 2 * limit) return false
      end = [...found.values()].sort(byPosition)[Math.ceil(found.size / 2) - 1]?.position ?? ''
      for (const [key, { position, message }] of found) {
        if (position <= end) continue
        found.delete(key)
        length -= message.body.length
      }
      return false
    }).catch((cause: unknown) => {
      if (outcomeOf(cause) !== 'unknown') throw cause
      throw new UnavailableError(`the dead letters were not listed: ${errorMessage(cause)}`, {
        cause,
      })
    })
    return { rest: [...found.values()].sort(byPosition), isWhole: end === undefined }
  }

  async function list(after: string, limit: number): Promise<readonly DeadLetter[]> {
    const known = listing?.after === after ? listing : undefined
    const isEnough = known !== undefined && (known.isWhole || known.rest.length >= limit)
    const { rest, isWhole } = isEnough ? known : await collect(after, limit)
    const page = rest.slice(0, limit)
    forget()
    if (rest.length > limit) {
      const expiry = timers.schedule(keptMs, forget, { background: true })
      listing = { after: page.at(-1)?.position ?? '', rest: rest.slice(limit), isWhole, expiry }
    }
    return page
  }

  async function redrive(wanted: ReadonlySet<string> | undefined): Promise<number> {
    const ready = queue.topology.consumed()
    const options = { countMax: Number.POSITIVE_INFINITY, writes: true }
    let moved = 0
    forget()
    await passOver(broker, queue, options, async ({ message, received }) => {
      if (wanted?.has(message.id) === false || (await queue.depth.isFull())) return false
      const stored = await storeAlong(broker, ready, redrivenCopy(received, clock.wallMs()))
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
    list: (after, limit) => inTurn(() => list(after ?? '', limit)),
    redrive: (ids) => inTurn(() => redrive(ids === 'all' ? undefined : new Set(ids))),
  }
}
