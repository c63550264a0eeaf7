/**
 * A consumer of one queue on a SQL server: its row, and the messages that it holds.
 *
 * A receipt is `consumer:row:number`. A consumer that has expired continues with a new row, so that no settlement for
 * the old one can take effect.
 *
 * `PullConsumer` calls `exchange`, which is normally one `send`. Two kinds of failure must not hold up the heartbeat
 * and the other settlements. After a lock timeout, `sendUnlocked` postpones the settlements whose rows are locked.
 * After a refused value, `sendOrSplit` finds the settlement at fault.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import type { Delivery } from '../../../core/ports/queue-store.ts'
import { isRefusedValue } from '../../../core/primitives/calls/batcher.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { lockTimeoutsMs } from '../connection/blocked-requests.ts'
import type {
  ExchangeRequest,
  ExchangeResponse,
  PullSource,
  SettledDelivery,
} from '../pull-consumer/pull-consumer.ts'
import {
  type SqlExchange,
  type SqlExchangeResult,
  type SqlQueue,
  type SqlQueueEngine,
  type TakenRow,
  toQueueMessage,
  type WithQueue,
} from './engine.ts'

export interface SqlConsumerOptions {
  readonly clock: Clock
  readonly ttlMs: number
  find(): Promise<SqlQueue>
  readonly withQueue: WithQueue
}

const rowIdOf = (receipt: string): string =>
  receipt.slice(receipt.indexOf(':') + 1, receipt.lastIndexOf(':'))

export function sqlConsumer(
  engine: SqlQueueEngine,
  { clock, ttlMs, find, withQueue }: SqlConsumerOptions,
): PullSource {
  const server = engine.consumer(ttlMs, find)
  /** The rows that this consumer knows it has: delivered, and not yet settled. */
  const held = new Set<string>()
  /** Settlements that have met a locked row. */
  const blocked = new WeakSet<SettledDelivery>()
  let consumerId: string | undefined
  let deliveries = 0
  /**
   * When `held` is next compared with the server's view. After a lost reply, or a failover that lost the last commits,
   * the server assigns messages to this consumer that it does not know of.
   */
  let compareAtMs = 0

  async function begin(queue: SqlQueue): Promise<string> {
    consumerId = await server.begin(queue)
    held.clear()
    return consumerId
  }

  function abandon(): void {
    if (consumerId !== undefined) server.forget?.(consumerId)
    consumerId = undefined
  }

  function deliver(row: TakenRow): Delivery {
    held.add(row.row_id)
    deliveries += 1
    return {
      message: toQueueMessage(row),
      receipt: `${consumerId}:${row.row_id}:${deliveries}`,
      attempt: row.attempts,
      publishedAtMs: row.published_ms,
    }
  }

  /** One round trip. @returns `undefined` if the consumer has expired. */
  async function send(
    consumer: string,
    { settlements, take }: Pick<ExchangeRequest, 'settlements' | 'take'>,
    lockTimeoutMs = 0,
  ): Promise<SqlExchangeResult | undefined> {
    const queue = await find()
    const settled = settlements.map(({ delivery }) => rowIdOf(delivery.receipt))
    const { done, others } = encodeSettlements(settlements, engine)
    const sentMs = clock.monotonicMs()
    const known = sentMs >= compareAtMs ? [...held] : null
    const left = Math.max(0, held.size - settled.length)
    let result: SqlExchangeResult | undefined
    try {
      result = await server.exchange(queue, {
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
    if (known !== null) compareAtMs = sentMs + ttlMs / 4
    if (result === undefined) return undefined
    for (const row of settled) held.delete(row)
    if (result.hasMore) engine.wake(queue)
    return result
  }

  function toResponse(result: SqlExchangeResult | undefined): ExchangeResponse {
    if (result === undefined) {
      abandon()
      return { isAlive: false, deliveries: [] }
    }
    return { isAlive: true, deliveries: result.rows.map(deliver), pollInMs: result.pollInMs }
  }

  /** Leaves out the settlements whose rows another transaction holds. */
  async function sendUnlocked(
    consumer: string,
    request: ExchangeRequest,
  ): Promise<ExchangeResponse> {
    const rows = request.settlements.map(({ delivery }) => rowIdOf(delivery.receipt))
    const unlocked = new Set(rows.length === 0 ? [] : await engine.unlockedRows(rows))
    const isFree = ({ delivery }: SettledDelivery): boolean =>
      unlocked.has(rowIdOf(delivery.receipt))
    const postponed = request.settlements.filter((entry) => !isFree(entry))
    const settlements = request.settlements.filter(isFree)
    const take = Math.max(0, request.take - postponed.length)
    for (const entry of postponed) blocked.add(entry)
    return { ...(await sendOrSplit(consumer, { ...request, settlements, take })), postponed }
  }

  async function sendOrSplit(
    consumer: string,
    request: ExchangeRequest,
    lockTimeoutMs?: number,
  ): Promise<ExchangeResponse> {
    try {
      return toResponse(await send(consumer, request, lockTimeoutMs))
    } catch (error) {
      if (!isRefusedValue(error) || request.settlements.length === 0) throw error
      const refused = await settleSeparately(request.settlements, (settlements) =>
        send(consumer, { settlements, take: 0 }),
      )
      return {
        ...toResponse(await send(consumer, { settlements: [], take: request.take })),
        refused,
      }
    }
  }

  return {
    abandon,
    async exchange(request) {
      const consumer = consumerId ?? (await withQueue(begin))
      const { settlements } = request
      if (settlements.some((entry) => blocked.has(entry))) return sendUnlocked(consumer, request)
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
    waitForWork: server.waitForWork,
    async leave() {
      try {
        if (consumerId === undefined) return
        await server.leave(consumerId)
        engine.wake(await find())
      } finally {
        abandon()
        server.close?.()
      }
    },
  }
}

/**
 * `done` has the rows that only need deleting. `others` is JSON for the server's routine: `i` is the row, `o` the
 * outcome, `r` the reason, `p` whether the key is parked, `d` the delay, and `c` whether the attempt counts.
 */
function encodeSettlements(
  settlements: readonly SettledDelivery[],
  { flag }: SqlQueueEngine,
): Pick<SqlExchange, 'done' | 'others'> {
  const done: string[] = []
  const others: object[] = []
  for (const { delivery, settlement } of settlements) {
    const i = rowIdOf(delivery.receipt)
    if (settlement.outcome === 'done' && delivery.message.key === undefined) done.push(i)
    else if (settlement.outcome === 'done') others.push({ i, o: 'done' })
    else if (settlement.outcome === 'dead') {
      others.push({ i, o: 'dead', r: settlement.reason, p: flag(settlement.parksKey ?? false) })
    } else others.push({ i, o: 'retry', d: settlement.delayMs, c: flag(settlement.counts ?? true) })
  }
  return { done, others: others.length === 0 ? null : JSON.stringify(others) }
}

const reasonLengthMax = 4_096

/** Every encoding has these characters. */
const toAscii = (text: string): string =>
  text
    .replaceAll(/[^ -~\n\t]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
    .slice(0, reasonLengthMax)

/**
 * Finds the settlements that a SQL server refuses by sending them in ever smaller parts, so that the others and the
 * heartbeat go through. A message whose settlement is refused becomes a dead letter, because it would be refused again
 * after each delivery. If that is refused too, the message stays with its consumer until that leaves.
 * @returns The server's error for each settlement that did not get its outcome.
 */
async function settleSeparately(
  settlements: readonly SettledDelivery[],
  send: (part: readonly SettledDelivery[]) => Promise<unknown>,
): Promise<ReadonlyMap<SettledDelivery, unknown>> {
  const refusals = new Map<SettledDelivery, unknown>()
  const trySend = (part: readonly SettledDelivery[]): Promise<unknown> =>
    send(part).then(
      () => undefined,
      (error: unknown) => (isRefusedValue(error) ? error : Promise.reject(error)),
    )

  async function deadLetter(entry: SettledDelivery, error: unknown): Promise<void> {
    const { delivery, settlement } = entry
    const requested = settlement.outcome === 'dead' ? settlement : undefined
    const refused = `the store refused to settle it as "${settlement.outcome}": ${errorMessage(error)}`
    for (const reason of requested ? [requested.reason, refused] : [refused]) {
      const dead = { ...requested, outcome: 'dead', reason: toAscii(reason) } as const
      if ((await trySend([{ delivery, settlement: dead }])) !== undefined) continue
      if (requested === undefined) refusals.set(entry, error)
      return
    }
    refusals.set(entry, error)
  }

  async function settle(part: readonly SettledDelivery[]): Promise<void> {
    const error = await trySend(part)
    if (error === undefined) return
    if (part.length === 1) return deadLetter(part[0] as SettledDelivery, error)
    const middle = Math.ceil(part.length / 2)
    await settle(part.slice(0, middle))
    await settle(part.slice(middle))
  }

  // If this is refused, no settlement is at fault.
  await send([])
  await settle(settlements)
  return refusals
}
