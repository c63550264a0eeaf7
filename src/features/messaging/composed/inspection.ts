/**
 * Inspects dead letters on brokers that can only deliver them: it receives, reads and releases them. Other clients cannot see
 * them meanwhile.
 *
 * Only the oldest thousand are visible, except to a redrive of all.
 */
import { requireInteger } from '../../../core/options/arguments.ts'
import {
  type DeadLetter,
  type Delivery,
  deadLetterHeaders,
  type Inflow,
  type QueueInspection,
  type QueueMessage,
  type QueueStore,
  type Settlement,
} from '../../../core/ports/queue-store.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { splitInternalHeaders } from './internal-headers.ts'

const visibleMax = 1_000
const ttlMs = 30_000
/** If nothing arrives for this long, another client is assumed to hold the rest. */
const quietMs = 2_000
const done: Settlement = { outcome: 'done' }
const release: Settlement = { outcome: 'retry', delayMs: 0 }

/** The broker's own inspection where it has one, without the headers that the composed store has added. */
export function createInspection(inner: QueueStore, runtime: Runtime): QueueInspection {
  const { inspection } = inner
  if (inspection === undefined) return composedInspection(inner, runtime)
  return {
    async deadLetters(queue, page) {
      const letters = await inspection.deadLetters(queue, page)
      return letters.map((letter) => ({
        ...letter,
        message: splitInternalHeaders(letter.message).message,
      }))
    },
    redrive: (queue, ids, positions) => inspection.redrive(queue, ids, positions),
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
    decide: (letter: Delivery) => Promise<Settlement | undefined>,
  ): Promise<void> {
    const changed = notifier(runtime.timers)
    const held: Delivery[] = []
    let received = 0
    let handled = 0
    let failure: { readonly error: unknown } | undefined
    async function handle(letter: Delivery): Promise<void> {
      try {
        const settlement = received > count || failure ? release : await decide(letter)
        if (settlement === undefined) held.push(letter)
        else await messageSource.settle(letter.receipt, settlement)
      } catch (error) {
        failure ??= { error }
        held.push(letter)
      }
      handled += 1
      changed.notify()
    }
    const options = { inFlightMax: Math.min(count, visibleMax), ttlMs }
    const messageSource: Inflow = inner.receive(`${queue}.dead`, options, {
      delivered(letter) {
        received += 1
        void handle(letter)
      },
      lost() {},
    })
    for (let before = -1; handled < count && failure === undefined && before !== handled;) {
      before = handled
      changed.clear()
      await changed.wait({ timeoutMs: quietMs })
    }
    const stopped = messageSource.stop()
    // Release them one by one to preserve their order.
    for (const { receipt } of held) await messageSource.settle(receipt, release)
    await stopped
    if (failure !== undefined) throw failure.error
  }

  async function countDead(queue: string): Promise<number> {
    return (await inner.stats(queue)).dead
  }

  return {
    async deadLetters(queue, { after = '', limit }) {
      requireInteger('limit', limit, 1, 1_000)
      const letters: DeadLetter[] = []
      const count = Math.min(await countDead(queue), visibleMax)
      if (count === 0) return []
      await receive(queue, count, async (letter) => void letters.push(toDeadLetter(letter)))
      return letters
        .filter(({ position }) => position > after)
        .sort((a, b) => (a.position < b.position ? -1 : 1))
        .slice(0, limit)
    },
    async redrive(queue, ids, positions) {
      const selected = ids === 'all' ? undefined : new Set(ids)
      const all = await countDead(queue)
      const count = selected === undefined ? all : Math.min(all, visibleMax)
      let moved = 0
      if (count === 0) return 0
      await receive(queue, count, async (letter) => {
        const { message } = letter
        if (selected?.has(message.id) === false) return undefined
        if (positions?.includes(toDeadLetter(letter).position) === false) return undefined
        const published = await inner.publish(queue, withoutDeadLetterHeaders(message))
        if (published === 'full') return release
        moved += 1
        return done
      })
      return moved
    },
  }
}

function withoutDeadLetterHeaders({ headers = {}, ...message }: QueueMessage): QueueMessage {
  const names: readonly string[] = Object.values(deadLetterHeaders)
  const remaining = Object.entries(headers).filter(([name]) => !names.includes(name))
  return remaining.length === 0 ? message : { ...message, headers: Object.fromEntries(remaining) }
}

function toDeadLetter({ message, publishedAtMs }: Delivery): DeadLetter {
  const { headers = {} } = message
  const position = headers[deadLetterHeaders.position] ?? `${publishedAtMs}`.padStart(14, '0')
  return {
    position,
    message: splitInternalHeaders(withoutDeadLetterHeaders(message)).message,
    reason: headers[deadLetterHeaders.reason] ?? '',
    attempts: Number(headers[deadLetterHeaders.attempts] ?? 1),
    diedAtMs: Number(position.slice(0, 14)),
  }
}
