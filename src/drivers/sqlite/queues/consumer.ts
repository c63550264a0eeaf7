/**
 * A consumer of one queue in SQLite. Each exchange is one batch that settles deliveries, renews the consumer and claims the
 * next messages. While it has free capacity, it is also registered as waiting, so that a publisher in this process claims
 * messages for it in the publishing transaction.
 *
 * A receipt is `consumer:number:delivery`. If the queue has declared the consumer dead, it continues under a new id, so that
 * settlements under the old id have no effect.
 */
import type { Delivery } from '../../../ports/queue-store.ts'
import { notifier } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { SqlFile, SqlResult } from '../../../runtime/sql.ts'
import type { ExchangeRequest, ExchangeResponse, InflowSource } from '../../shared/inflow/inflow.ts'
import { advanced } from '../counter.ts'
import type { ClockReading } from '../due-clock.ts'
import { claimed, claimStatements, sweepInMs } from './claim.ts'
import { endStatement, exchangeBatch, liveStatement } from './exchange.ts'
import type { WaitingConsumer } from './publisher.ts'
import { giveBackStatements } from './settle.ts'
import type { TurnEnd } from './turn-end.ts'

export interface SqliteConsumerOptions {
  readonly file: SqlFile
  readonly runtime: Runtime
  readonly ttlMs: number
  readonly turn: TurnEnd
  readonly topic: string
  readonly waiting: Set<WaitingConsumer>
  reading(): ClockReading
  queueId(): Promise<number>
}

/**
 * Messages that a publisher claimed for us are delivered without an exchange if they are younger than this fraction of
 * `ttlMs`.
 */
const freshShare = 0.04

const numberOf = (receipt: string): number =>
  Number(receipt.slice(receipt.indexOf(':') + 1, receipt.lastIndexOf(':')))

export function sqliteConsumer(options: SqliteConsumerOptions): InflowSource {
  const { file, runtime, ttlMs, turn, topic, waiting, reading, queueId } = options
  const { clock, random, timers } = runtime
  const woken = notifier(timers)
  const held = new Set<number>()
  // 52 random bits are unique without coordination, and exact as a number.
  const newId = (): number => Number.parseInt(random.id('queue-consumer').slice(0, 13), 16)
  let me = newId()
  let isRegistered = false
  let deliveries = 0
  /** Set when a result was lost, so that the consumer may own messages that it has not received. */
  let compares = false
  let sweepAtMs = 0
  let place: WaitingConsumer | undefined
  let serving: Promise<void> | undefined
  /** Claimed for us by a publisher, and not yet delivered. */
  let brought: readonly Delivery[] = []
  let broughtAtMs = 0
  let stopListening: (() => void) | undefined

  function abandon(): void {
    me = newId()
    isRegistered = false
    compares = false
    brought = []
    held.clear()
  }

  function deliver(result: SqlResult | undefined): readonly Delivery[] {
    return claimed(result).map(({ number, delivery: { message, attempt, publishedAtMs } }) => {
      held.add(number)
      deliveries += 1
      return { message, attempt, publishedAtMs, receipt: `${me}:${number}:${deliveries}` }
    })
  }

  /** Lets the next publisher claim up to `room` messages for this consumer. */
  function waitFor(room: number, queue: number): void {
    if (room <= 0) return
    const id = me
    let hasServed = (): void => {}
    place = {
      room,
      statements(now) {
        serving = new Promise((resolve) => {
          hasServed = resolve
        })
        const life = liveStatement({ consumer: id, queue, now, ttlMs, held: held.size, take: room })
        return [life, ...claimStatements(queue, room, id)]
      },
      served(now, results) {
        serving = undefined
        if (results === undefined) compares = true
        else if (id === me) {
          brought = deliver(results[1])
          broughtAtMs = now.monotonicMs
        }
        hasServed()
        woken.notify()
      },
    }
    waiting.add(place)
  }

  async function stopWaiting(): Promise<void> {
    if (place !== undefined) waiting.delete(place)
    if (serving !== undefined) await serving
  }

  async function send(
    queue: number,
    { settlements, take }: ExchangeRequest,
    early: readonly Delivery[],
  ): Promise<ExchangeResponse> {
    const now = reading()
    const room = Math.max(0, take - early.length)
    const { wakes, at, ...batch } = exchangeBatch({
      ...{ consumer: me, queue, now, ttlMs, settlements, numberOf },
      take: room,
      held: held.size - settlements.length,
      registers: !isRegistered,
      sweeps: now.monotonicMs >= sweepAtMs,
      known: compares ? held : undefined,
    })
    const { results } = await file.run({ ...batch, hints: wakes ? [topic] : [] })
    if (results[at.life]?.changes !== 1) {
      abandon()
      return { isAlive: false, deliveries: [] }
    }
    isRegistered = true
    compares = false
    for (const { delivery } of settlements) held.delete(numberOf(delivery.receipt))
    const got = take > early.length ? deliver(results[at.claim]) : []
    const pollInMs = sweepInMs(results.at(-1))
    sweepAtMs = now.monotonicMs + pollInMs
    waitFor(room - got.length, queue)
    return {
      isAlive: true,
      deliveries: [...early, ...got],
      ...(pollInMs < Number.POSITIVE_INFINITY ? { pollInMs } : {}),
    }
  }

  return {
    abandon,
    async exchange(request) {
      const queue = await queueId()
      stopListening ??= file.listen(topic, woken.notify)
      await stopWaiting()
      woken.clear()
      const early = brought
      brought = []
      const nowMs = clock.monotonicMs()
      const isFresh = nowMs - broughtAtMs < ttlMs * freshShare && nowMs < sweepAtMs
      if (early.length > 0 && request.settlements.length === 0 && isFresh) {
        waitFor(request.take - early.length, queue)
        return { isAlive: true, deliveries: early }
      }
      try {
        return await new Promise<ExchangeResponse>((resolve, reject) => {
          turn.exchange(() => void send(queue, request, early).then(resolve, reject))
        })
      } catch (error) {
        brought = early
        compares = true
        throw error
      }
    },
    waitForWork: (timeoutMs, signal) => woken.wait({ timeoutMs, signal, background: true }),
    async leave() {
      await stopWaiting()
      stopListening?.()
      if (!isRegistered) return
      const statements = [advanced(reading()), ...giveBackStatements(me, []), endStatement(me)]
      await file.run({ statements, durability: 'relaxed', hints: [topic] })
    },
  }
}
