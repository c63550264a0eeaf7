/**
 * Inspects dead letters on brokers that can only deliver them: it receives, reads and releases them. Other clients cannot see
 * them meanwhile.
 *
 * Only the oldest thousand are visible, except to a redrive of all.
 */
import { requireInteger } from '../../ports/arguments.ts'
import {
  type DeadLetter,
  type Delivery,
  deadLetterHeaders,
  type Inflow,
  type QueueInspection,
  type QueueMessage,
  type QueueStore,
  type Settlement,
} from '../../ports/queue-store.ts'
import type { Runtime } from '../../runtime/index.ts'
import { notifier } from '../../runtime/notifier.ts'
import { withoutOwnHeaders } from './own-headers.ts'

const seenMax = 1_000
const ttlMs = 30_000
/** If nothing arrives for this long, another client is assumed to hold the rest. */
const quietMs = 2_000
const done: Settlement = { outcome: 'done' }
const back: Settlement = { outcome: 'retry', delayMs: 0 }

/** The broker's own inspection where it has one, without the headers that the composed store has added. */
export function inspectionOf(inner: QueueStore, runtime: Runtime): QueueInspection {
  const { inspection } = inner
  if (inspection === undefined) return composedInspection(inner, runtime)
  return {
    async deadLetters(queue, page) {
      const letters = await inspection.deadLetters(queue, page)
      return letters.map((one) => ({ ...one, message: withoutOwnHeaders(one.message).message }))
    },
    redrive: (queue, ids) => inspection.redrive(queue, ids),
  }
}

function composedInspection(inner: QueueStore, runtime: Runtime): QueueInspection {
  /**
   * Receives `count` dead letters. `decide` returns a settlement for each, or `undefined` to hold it until all have arrived
   * and then release it.
   */
  async function receive(
    queue: string,
    count: number,
    answer: (letter: Delivery) => Promise<Settlement | undefined>,
  ): Promise<void> {
    const changed = notifier(runtime.timers)
    const held: Delivery[] = []
    let begun = 0
    let ended = 0
    let failure: { readonly error: unknown } | undefined
    async function look(letter: Delivery): Promise<void> {
      try {
        const how = begun > count || failure ? back : await answer(letter)
        if (how === undefined) held.push(letter)
        else await inflow.settle(letter.receipt, how)
      } catch (error) {
        failure ??= { error }
        held.push(letter)
      }
      ended += 1
      changed.notify()
    }
    const options = { inFlightMax: Math.min(count, seenMax), ttlMs }
    const inflow: Inflow = inner.receive(`${queue}.dead`, options, {
      delivered(letter) {
        begun += 1
        void look(letter)
      },
      lost() {},
    })
    for (let before = -1; ended < count && failure === undefined && before !== ended; ) {
      before = ended
      changed.clear()
      await changed.wait({ timeoutMs: quietMs })
    }
    const stopped = inflow.stop()
    // Release them one by one to preserve their order.
    for (const { receipt } of held) await inflow.settle(receipt, back)
    await stopped
    if (failure !== undefined) throw failure.error
  }

  async function lying(queue: string): Promise<number> {
    return (await inner.stats(queue)).dead
  }

  return {
    async deadLetters(queue, { after = '', limit }) {
      requireInteger('limit', limit, 1, 1_000)
      const letters: DeadLetter[] = []
      const count = Math.min(await lying(queue), seenMax)
      if (count === 0) return []
      await receive(queue, count, async (letter) => void letters.push(letterOf(letter)))
      return letters
        .filter(({ position }) => position > after)
        .sort((one, other) => (one.position < other.position ? -1 : 1))
        .slice(0, limit)
    },
    async redrive(queue, ids) {
      const wanted = ids === 'all' ? undefined : new Set(ids)
      const all = await lying(queue)
      const count = wanted === undefined ? all : Math.min(all, seenMax)
      let moved = 0
      if (count === 0) return 0
      await receive(queue, count, async ({ message }) => {
        if (wanted?.has(message.id) === false) return undefined
        const published = await inner.publish(queue, aliveAgain(message))
        if (published === 'full') return back
        moved += 1
        return done
      })
      return moved
    },
  }
}

function aliveAgain({ headers = {}, ...message }: QueueMessage): QueueMessage {
  const names: readonly string[] = Object.values(deadLetterHeaders)
  const own = Object.entries(headers).filter(([name]) => !names.includes(name))
  return own.length === 0 ? message : { ...message, headers: Object.fromEntries(own) }
}

function letterOf({ message, publishedAtMs }: Delivery): DeadLetter {
  const { headers = {} } = message
  const position = headers[deadLetterHeaders.position] ?? `${publishedAtMs}`.padStart(14, '0')
  return {
    position,
    message: withoutOwnHeaders(aliveAgain(message)).message,
    reason: headers[deadLetterHeaders.reason] ?? '',
    attempts: Number(headers[deadLetterHeaders.attempts] ?? 1),
    diedAtMs: Number(position.slice(0, 14)),
  }
}
