/**
 * Queues in Postgres: the statements for `shared/sql-queue`. A publisher notifies one idle consumer after its commit.
 *
 * `stats` counts rows, so its cost grows with the queue: 50 ms for 100,000 messages.
 */

import type { QueueStats } from '../../core/ports/queue-store.ts'
import { notifier } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { ClosableQueueStore } from '../shared/pull-consumer/pull-consumers.ts'
import type { ListedRow } from '../shared/queue-admin/rows.ts'
import { type AlignedWait, alignedWaits } from '../shared/sql-queue/aligned-waits.ts'
import type {
  DeadLetterRow,
  QueueRow,
  SqlConsumerEngine,
  SqlQueue,
  SqlQueueEngine,
} from '../shared/sql-queue/engine.ts'
import { type SqlQueuesOptions, sqlQueues } from '../shared/sql-queue/queues.ts'
import type { PostgresArgument, PostgresConnection } from './client.ts'
import { isLockTimeout } from './connection/local-settings.ts'
import { createScanPositions, watchHorizon } from './positions/scan-positions.ts'
import {
  discardOldestStatement,
  findStatement,
  isPausedStatement,
  listStatements,
  namesStatement,
  pauseStatement,
  resumeStatement,
} from './queue/admin-statements.ts'
import { createExchangeSender, type SendExchange } from './queue/exchanges.ts'
import { createPublisher } from './queue/publisher.ts'
import {
  addConsumerStatement,
  cancelledStatement,
  cancelStatement,
  deadLettersStatement,
  declareStatement,
  lastPositionStatement,
  purgeIdsStatement,
  statsStatement,
  unlockedRowsStatement,
} from './queue/statements.ts'
import { createWakeUps, type WakeUps } from './queue/wake-ups.ts'
import { isStaleId, withIdCheck } from './server/row-ids.ts'

interface PostgresConsumerOptions {
  readonly connection: PostgresConnection
  readonly runtime: Runtime
  readonly ttlMs: number
  readonly wakeUps: WakeUps
  readonly send: SendExchange
  readonly wait: AlignedWait
}

const checkedBegin = withIdCheck('holdfast_queue', addConsumerStatement)
// The channel is compared too, because after the tables were emptied or restored, this id may belong to another consumer.
const leaveStatement = `select holdfast_queue_leave(c.id)::text from holdfast_queue_consumer c
  where c.id = $1::bigint and c.channel = $2::text`

/** The statements of one queue consumer in Postgres. While idle, it waits for a notification. */
function postgresConsumer(options: PostgresConsumerOptions): SqlConsumerEngine {
  const { connection, runtime, ttlMs, wakeUps, send, wait } = options
  const woken = notifier(runtime.timers)
  let channel = ''
  return {
    async begin({ id, name }) {
      channel = await wakeUps.listen('', () => {})
      const [row] = await connection.query<{ id: string }>(checkedBegin, [id, channel, ttlMs, name])
      const consumer = row?.id ?? ''
      await wakeUps.listen(consumer, () => woken.notify())
      return consumer
    },
    async exchange(queue, request) {
      const rows = await send({ queue, channel, ttlMs, ...request })
      const state = rows.find((row) => row.row_id === null)
      if (state === undefined) return undefined
      return {
        rows: rows.filter((row) => row.row_id !== null),
        // If more messages are ready but none was returned, the queue is paused.
        hasMore: state.has_more === true && (request.take === 0 || rows.length > 1),
        pollInMs: state.look_in_ms ?? undefined,
      }
    },
    waitForWork: (maxMs, signal) => wait(woken, maxMs, signal),
    leave: (consumer) => connection.urgent.query(leaveStatement, [consumer, channel]),
    forget: wakeUps.forget,
  }
}

export interface PostgresQueuesOptions extends SqlQueuesOptions {
  /** Called when the row of a queue is gone. */
  readonly onEmptied?: () => void
}

const statements = {
  stats: withQueueCheck(statsStatement),
  cancel: withQueueCheck(cancelStatement),
  cancelled: withQueueCheck(cancelledStatement),
  deadLetters: withQueueCheck(deadLettersStatement),
  lastPosition: withQueueCheck(lastPositionStatement),
  pause: withQueueCheck(pauseStatement),
  resume: withQueueCheck(resumeStatement),
  discardOldest: withQueueCheck(discardOldestStatement),
  discard: withQueueCheck(
    'select holdfast_queue_discard($1::int, $2::text[], $3::bigint[]) as deleted',
  ),
  redrive: withQueueCheck(
    'select holdfast_queue_redrive($1::int, $2::text[], $3::bigint, $4::bigint[]) as moved',
  ),
}

function withQueueCheck(text: string): string {
  return withIdCheck('holdfast_queue', text)
}

/** Requires the tables of `postgresStoreSchema`. */
export function postgresQueues(
  connection: PostgresConnection,
  options: PostgresQueuesOptions,
): ClosableQueueStore {
  const { runtime } = options
  const getHorizon = watchHorizon(connection, runtime.clock, 'holdfast_queue_message')
  const beginScan = createScanPositions(getHorizon, runtime.clock)
  const wakeUps = createWakeUps(
    connection,
    runtime,
    `holdfast_queue_${runtime.random.id('channel')}`,
    getHorizon,
  )
  const send = createExchangeSender(connection, runtime.timers, wakeUps.countConsumers, beginScan)
  const wait = alignedWaits(runtime)

  const query = <Row>(text: string, { id, name }: SqlQueue, ...values: PostgresArgument[]) =>
    connection.query<Row>(text, [id, ...values, name])

  async function redrive(
    queue: SqlQueue,
    ids: readonly string[] | null,
    last: string,
    positions: readonly string[] | null = null,
  ): Promise<number> {
    const [row] = await query<{ moved: number }>(statements.redrive, queue, ids, last, positions)
    return row?.moved ?? 0
  }

  const engine: SqlQueueEngine = {
    durability: 'on disk at the commit; on a standby as synchronous_commit is set',
    flag: (value) => value,
    outages: connection.outages,
    isGone: isStaleId,
    reportGone: () => options.onEmptied?.(),
    async declare(name, lengthMax, retainMs) {
      const [row] = await connection.query<QueueRow>(declareStatement, [name, lengthMax, retainMs])
      if (row === undefined) throw new Error('an upsert returns its row')
      return row
    },
    ...createPublisher(connection, runtime.timers, beginScan),
    hasLockTimeouts: true,
    isLockTimeout,
    async unlockedRows(rows) {
      const unlocked = await connection.urgent.query<{ id: string }>(unlockedRowsStatement, [rows])
      return unlocked.map(({ id }) => id)
    },
    purgeIds: (_, count) => connection.query(purgeIdsStatement, [count]),
    wake: (queue) => wakeUps.wake(queue.id),
    ensureWake: (queue) => wakeUps.ensureWake(queue.id),
    consumer: (ttlMs) => postgresConsumer({ connection, runtime, ttlMs, wakeUps, send, wait }),
    async stats(queue) {
      const [row] = await query<QueueStats>(statements.stats, queue)
      if (row === undefined) throw new Error('statistics are always one row')
      const { ready, oldestMs, delayed, inFlight, blocked, dead } = row
      return { ready, oldestMs, delayed, inFlight, blocked, dead }
    },
    async cancel(queue, id) {
      const [row] = await query<{ cancelled: boolean }>(statements.cancel, queue, id)
      return row?.cancelled ?? false
    },
    async cancelledAgoMs(queue, id) {
      const [row] = await query<{ agoMs: number }>(statements.cancelled, queue, id)
      return row === undefined ? undefined : Number(row.agoMs)
    },
    deadLetters: (queue, after, limit) =>
      query<DeadLetterRow>(statements.deadLetters, queue, after, limit),
    async lastDeadPosition(queue) {
      const [row] = await query<{ last: string }>(statements.lastPosition, queue)
      return row?.last ?? '0'
    },
    redrive: (queue, ids, positions) => redrive(queue, ids, '0', positions),
    redriveUpTo: (queue, position) => redrive(queue, null, position),
    async names(after, before) {
      const rows = await connection.query<{ name: string }>(namesStatement, [after, before])
      return rows.map(({ name }) => name)
    },
    list: (name, { segment, place, rowId, fromMs, toMs, limit }) =>
      connection.query<ListedRow>(listStatements[segment], [
        name,
        place,
        rowId,
        fromMs,
        toMs,
        limit,
      ]),
    find: (name, id) => connection.query<ListedRow>(findStatement, [name, id]),
    isPaused: async (name) => (await connection.query(isPausedStatement, [name])).length > 0,
    pause: (queue, isPaused) => query(isPaused ? statements.pause : statements.resume, queue),
    async discard(queue, ids, position, positions) {
      const [row] = ids
        ? await query<{ deleted: number }>(statements.discard, queue, ids, positions ?? null)
        : await query<{ deleted: number }>(statements.discardOldest, queue, position)
      return row?.deleted ?? 0
    },
    close: wakeUps.end,
  }
  return sqlQueues(engine, options)
}
