/**
 * Builds a consumer's batch, which settles deliveries, sweeps if something is due, renews the consumer and claims messages.
 *
 * The batch is not synced. A power cut may therefore redeliver the latest messages and lose attempt counts, which
 * at-least-once delivery allows. Publishing does wait for the disk.
 */
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import type { SettledDelivery } from '../../shared/pull-consumer/pull-consumer.ts'
import { advanceCounter, type ClockReading } from '../due-clock.ts'
import { claimStatements, nextSweepStatement, sweepStatements } from './claim.ts'
import { buildSettleBatch, requeueStatements } from './settle.ts'

interface Heartbeat {
  readonly consumer: number
  readonly queue: number
  readonly now: ClockReading
  readonly ttlMs: number
  /** The number of messages in flight, not counting those being settled. */
  readonly held: number
  readonly take: number
}

export interface ExchangeOptions extends Heartbeat {
  readonly settlements: readonly SettledDelivery[]
  parseReceipt(receipt: string): number
  readonly registers: boolean
  readonly sweeps: boolean
  /** The messages that the consumer has received. If this is set, all others that it owns are requeued. */
  readonly received: Iterable<number> | undefined
}

export interface ExchangeBatch {
  readonly statements: readonly SqlStatement[]
  readonly durability: 'relaxed'
  /** Whether the batch may make messages ready. */
  readonly wakes: boolean
  /** The positions of these results in the batch. The time of the next sweep is always last. */
  readonly resultIndex: { readonly heartbeat: number; readonly claim: number }
}

const REGISTER = `
  INSERT INTO holdfast_queue_consumer (id, queue, boot, alive_until_ms) VALUES (?1, ?2, ?3, ?4)
  ON CONFLICT (id) DO NOTHING`

/** An idle consumer has no messages to reclaim, so it needs fewer heartbeats. */
const idleMs = 15_000

const RENEW = `
  UPDATE holdfast_queue_consumer SET alive_until_ms = ?3 + CASE
    WHEN ?5 > 0 OR (?6 > 0 AND EXISTS (SELECT 1 FROM holdfast_queue_ready WHERE queue = ?2))
    THEN ?4 ELSE max(?4, ${idleMs}) END
  WHERE id = ?1`

const UNREGISTER = 'DELETE FROM holdfast_queue_consumer WHERE id = ?1'

/** Changes one row, or none if the consumer was declared dead. */
export function heartbeatStatement({
  consumer,
  queue,
  now,
  ttlMs,
  held,
  take,
}: Heartbeat): SqlStatement {
  return { sql: RENEW, parameters: [consumer, queue, now.monotonicMs, ttlMs, held, take] }
}

export function unregisterStatement(consumer: number): SqlStatement {
  return { sql: UNREGISTER, parameters: [consumer] }
}

export function buildExchangeBatch(options: ExchangeOptions): ExchangeBatch {
  const { consumer, queue, now, take, settlements, parseReceipt, registers, sweeps, received } =
    options
  const statements: SqlStatement[] = [advanceCounter(now)]
  if (registers) {
    const parameters = [consumer, queue, now.bootId, now.monotonicMs + idleMs]
    statements.push({ sql: REGISTER, parameters })
  }
  if (received !== undefined) statements.push(...requeueStatements(consumer, received))
  const settling = buildSettleBatch(consumer, settlements, parseReceipt)
  statements.push(...settling.statements)
  if (sweeps) statements.push(...sweepStatements(queue, now, consumer))
  const heartbeat = statements.push(heartbeatStatement(options)) - 1
  if (take > 0) statements.push(...claimStatements(queue, take, consumer))
  statements.push(nextSweepStatement(queue, now, consumer))
  return {
    statements,
    durability: 'relaxed',
    wakes: settling.wakes || received !== undefined,
    resultIndex: { heartbeat, claim: heartbeat + 1 },
  }
}
