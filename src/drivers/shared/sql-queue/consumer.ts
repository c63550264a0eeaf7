/**
 * A consumer of one queue on a SQL server: its row, and the messages that it holds.
 *
 * A receipt is `consumer:row:number`. A consumer that has expired continues with a new row, so that no settlement for
 * the old one can take effect.
 */
import type { Delivery } from '../../../ports/queue-store.ts'
import type { Clock } from '../../../runtime/clock.ts'
import { lockTimeoutsMs } from '../connection/blocked-requests.ts'
import type {
  ExchangeAnswer,
  ExchangeRequest,
  InflowSource,
  SettledDelivery,
} from '../inflow/inflow.ts'
import { isRefusedValue } from '../turn-batch.ts'
import {
  messageOf,
  type SqlExchange,
  type SqlExchanged,
  type SqlQueue,
  type SqlQueueEngine,
  type TakenRow,
  type WithQueue,
} from './engine.ts'
import { settleApart } from './settlements.ts'

export interface SqlConsumerOptions {
  readonly clock: Clock
  readonly ttlMs: number
  find(): Promise<SqlQueue>
  readonly withQueue: WithQueue
}

const rowOf = (receipt: string): string =>
  receipt.slice(receipt.indexOf(':') + 1, receipt.lastIndexOf(':'))

export function sqlConsumer(
  engine: SqlQueueEngine,
  { clock, ttlMs, find, withQueue }: SqlConsumerOptions,
): InflowSource {
  const server = engine.consumer(ttlMs, find)
  const held = new Set<string>()
  /** Settlements that have met a locked row. */
  const blocked = new WeakSet<SettledDelivery>()
  let me: string | undefined
  let deliveries = 0
  /**
   * When `held` is next compared with the server's view. After a lost reply, or a failover that lost the last commits,
   * the server assigns messages to this consumer that it does not know of.
   */
  let compareAtMs = 0

  async function begin(queue: SqlQueue): Promise<string> {
    me = await server.begin(queue)
    held.clear()
    return me
  }

  function abandon(): void {
    if (me !== undefined) server.forget?.(me)
    me = undefined
  }

  function deliver(row: TakenRow): Delivery {
    held.add(row.row_id)
    deliveries += 1
    return {
      message: messageOf(row),
      receipt: `${me}:${row.row_id}:${deliveries}`,
      attempt: row.attempts,
      publishedAtMs: row.published_ms,
    }
  }

  /** One round trip. @returns `undefined` if the consumer has expired. */
  async function send(
    consumer: string,
    { settlements, take }: Pick<ExchangeRequest, 'settlements' | 'take'>,
    lockTimeoutMs = 0,
  ): Promise<SqlExchanged | undefined> {
    const queue = await find()
    const settled = settlements.map(({ delivery }) => rowOf(delivery.receipt))
    const { done, others } = encode(settlements, engine)
    const askedMs = clock.monotonicMs()
    const known = askedMs >= compareAtMs ? [...held] : null
    const left = Math.max(0, held.size - settled.length)
    let answer: SqlExchanged | undefined
    try {
      answer = await server.exchange(queue, {
        consumer,
        take,
        left,
        done,
        others,
        known,
        lockTimeoutMs,
      })
    } catch (error) {
      compareAtMs = 0
      throw error
    }
    if (known !== null) compareAtMs = askedMs + ttlMs / 4
    if (answer === undefined) return undefined
    for (const row of settled) held.delete(row)
    if (answer.hasMore) engine.wake(queue)
    return answer
  }

  function answerOf(answer: SqlExchanged | undefined): ExchangeAnswer {
    if (answer === undefined) {
      abandon()
      return { isAlive: false, deliveries: [] }
    }
    return { isAlive: true, deliveries: answer.rows.map(deliver), lookInMs: answer.lookInMs }
  }

  /** Leaves out the settlements whose rows another transaction holds. */
  async function sendUnlocked(consumer: string, request: ExchangeRequest): Promise<ExchangeAnswer> {
    const rows = request.settlements.map(({ delivery }) => rowOf(delivery.receipt))
    const unlocked = new Set(rows.length === 0 ? [] : await engine.unlockedRows(rows))
    const isFree = ({ delivery }: SettledDelivery): boolean => unlocked.has(rowOf(delivery.receipt))
    const postponed = request.settlements.filter((one) => !isFree(one))
    const settlements = request.settlements.filter(isFree)
    const take = Math.max(0, request.take - postponed.length)
    for (const one of postponed) blocked.add(one)
    return { ...(await sendOrSplit(consumer, { ...request, settlements, take })), postponed }
  }

  async function sendOrSplit(
    consumer: string,
    request: ExchangeRequest,
    lockTimeoutMs?: number,
  ): Promise<ExchangeAnswer> {
    try {
      return answerOf(await send(consumer, request, lockTimeoutMs))
    } catch (error) {
      if (!isRefusedValue(error) || request.settlements.length === 0) throw error
      const refused = await settleApart(request.settlements, (settlements) =>
        send(consumer, { settlements, take: 0 }),
      )
      return { ...answerOf(await send(consumer, { settlements: [], take: request.take })), refused }
    }
  }

  return {
    abandon,
    async exchange(request) {
      const consumer = me ?? (await withQueue(begin))
      const { settlements } = request
      if (settlements.some((one) => blocked.has(one))) return sendUnlocked(consumer, request)
      try {
        return await sendOrSplit(
          consumer,
          request,
          settlements.length > 0 ? lockTimeoutsMs.batch : 0,
        )
      } catch (error) {
        if (!engine.isLockTimeout(error) || settlements.length === 0) throw error
        return sendUnlocked(consumer, request)
      }
    },
    rest: server.rest,
    async leave() {
      try {
        if (me === undefined) return
        await server.leave(me)
        engine.wake(await find())
      } finally {
        abandon()
        server.close?.()
      }
    },
  }
}

function encode(
  settlements: readonly SettledDelivery[],
  { flag }: SqlQueueEngine,
): Pick<SqlExchange, 'done' | 'others'> {
  const done: string[] = []
  const others: object[] = []
  for (const { delivery, how } of settlements) {
    const i = rowOf(delivery.receipt)
    if (how.outcome === 'done' && delivery.message.key === undefined) done.push(i)
    else if (how.outcome === 'done') others.push({ i, o: 'done' })
    else if (how.outcome === 'dead') {
      others.push({ i, o: 'dead', r: how.reason, p: flag(how.parksKey ?? false) })
    } else others.push({ i, o: 'retry', d: how.delayMs, c: flag(how.counts ?? true) })
  }
  return { done, others: others.length === 0 ? null : JSON.stringify(others) }
}
