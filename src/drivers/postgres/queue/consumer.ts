/**
 * A consumer of one queue in Postgres: its row, what it has, and its sleep.
 *
 * A receipt is `consumer:row:number`. When the queue has taken the consumer for dead, it goes on with a new
 * row, so that nothing said for the old one can count.
 */
import type { Delivery } from '../../../ports/queue-store.ts'
import { notifier } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { InflowSource, SettledDelivery } from '../../shared/inflow/inflow.ts'
import type { PostgresConnection } from '../client.ts'
import { beginStatement } from './statements.ts'

export interface PostgresConsumerOptions {
  readonly connection: PostgresConnection
  readonly runtime: Runtime
  readonly ttlMs: number
  /** The queue's number. */
  queueId(): Promise<number>
  /** Calls back when this consumer is woken. @returns the channel, once it is heard. */
  listen(consumer: string, woken: () => void): Promise<string>
  forget(consumer: string): void
  /** Wakes one idle consumer of the queue. */
  wake(queueId: number): void
}

/** A message, or none in the first row: that one says how it stands. */
interface ExchangeRow {
  readonly row_id: string | null
  readonly id: string
  readonly key: string | null
  readonly headers: string | null
  readonly body: string
  readonly published_ms: number
  readonly attempts: number
  readonly look_in_ms: number | null
  readonly has_more: boolean | null
}

const exchangeStatement = `select * from holdfast_queue_exchange($1::int, $2::bigint, $3::int, $4::int, $5::int,
  $6::bigint[], $7::text::json, $8::bigint[])`

const rowOf = (receipt: string): string =>
  receipt.slice(receipt.indexOf(':') + 1, receipt.lastIndexOf(':'))

export function postgresConsumer(options: PostgresConsumerOptions): InflowSource {
  const { connection, runtime, ttlMs, queueId, listen, forget, wake } = options
  const woken = notifier(runtime.timers)
  const held = new Set<string>()
  let me: string | undefined
  let deliveries = 0
  /**
   * When we next compare what we have. A lost answer, or a server that lost its last moments, leaves messages
   * with us that we do not know of.
   */
  let compareAtMs = 0

  async function begin(queue: number): Promise<string> {
    const channel = await listen('', () => {})
    const [row] = await connection.query<{ id: string }>(beginStatement, [queue, channel, ttlMs])
    const consumer = row?.id ?? ''
    await listen(consumer, () => woken.notify())
    held.clear()
    me = consumer
    return consumer
  }

  function abandon(): void {
    if (me !== undefined) forget(me)
    me = undefined
  }

  function deliver(row: ExchangeRow): Delivery {
    const { row_id, id, key, headers, body, attempts, published_ms } = row
    held.add(row_id ?? '')
    deliveries += 1
    return {
      message: {
        id,
        body,
        ...(headers === null ? {} : { headers: JSON.parse(headers) as Record<string, string> }),
        ...(key === null ? {} : { key }),
      },
      receipt: `${me}:${row_id}:${deliveries}`,
      attempt: attempts,
      publishedAtMs: published_ms,
    }
  }

  return {
    abandon,
    async exchange({ settlements, take }) {
      const queue = await queueId()
      const consumer = me ?? (await begin(queue))
      const settled = settlements.map(({ delivery }) => rowOf(delivery.receipt))
      const { done, others } = sorted(settlements)
      const askedMs = runtime.clock.monotonicMs()
      const known = askedMs >= compareAtMs ? [...held] : null
      const left = held.size - settled.length
      let rows: readonly ExchangeRow[]
      try {
        const values = [queue, consumer, ttlMs, take, left, done, others, known]
        rows = await connection.query<ExchangeRow>(exchangeStatement, values)
      } catch (error) {
        compareAtMs = 0
        throw error
      }
      if (known !== null) compareAtMs = askedMs + ttlMs / 4
      const state = rows.find(({ row_id }) => row_id === null)
      if (state === undefined) {
        abandon()
        return { isAlive: false, deliveries: [] }
      }
      for (const row of settled) held.delete(row)
      if (state.has_more) wake(queue)
      return {
        isAlive: true,
        deliveries: rows.filter((row) => row !== state).map(deliver),
        lookInMs: state.look_in_ms ?? undefined,
      }
    },
    rest: (timeoutMs, signal) => woken.wait({ timeoutMs, signal, background: true }),
    async leave() {
      try {
        if (me === undefined) return
        await connection.query('select holdfast_queue_leave($1::bigint)::text', [me])
        wake(await queueId())
      } finally {
        abandon()
      }
    },
  }
}

/** Most are done and have no key: they travel as bare numbers and are deleted in one step. */
function sorted(settlements: readonly SettledDelivery[]): {
  readonly done: readonly string[]
  readonly others: string | null
} {
  const done: string[] = []
  const others: object[] = []
  for (const { delivery, how } of settlements) {
    const i = rowOf(delivery.receipt)
    if (how.outcome === 'done' && delivery.message.key === undefined) done.push(i)
    else if (how.outcome === 'done') others.push({ i, o: 'done' })
    else if (how.outcome === 'dead') {
      others.push({ i, o: 'dead', r: how.reason, p: how.parksKey ?? false })
    } else others.push({ i, o: 'retry', d: how.delayMs, c: how.counts ?? true })
  }
  return { done, others: others.length === 0 ? null : JSON.stringify(others) }
}
