/**
 * Queues in MariaDB and MySQL: the statements for `shared/sql-queue`. The server has no notifications, so idle consumers poll
 * together, about twice a second.
 */
import { OutcomeUnknownError } from '../../core/errors/errors.ts'
import { topicSubscribers } from '../../core/runtime/notifier.ts'
import type { ClosableQueueStore } from '../shared/pull-consumer/pull-consumers.ts'
import { type ListedRow, positionList } from '../shared/queue-admin/rows.ts'
import {
  type DeadLetterRow,
  idsPurgedPerPublish,
  type QueueRow,
  type SqlQueue,
  type SqlQueueEngine,
} from '../shared/sql-queue/engine.ts'
import { type SqlQueuesOptions, sqlQueues } from '../shared/sql-queue/queues.ts'
import type { MysqlConnection, MysqlValue } from './client.ts'
import { splitIntoPackets } from './packets.ts'
import { findStatement, isPausedStatement, listStatements, namesStatement } from './queue/admin.ts'
import { mysqlConsumer } from './queue/consumer.ts'
import { createIdleConsumers } from './queue/idle-consumers.ts'
import {
  cancelledStatement,
  deadLettersStatement,
  expiredIdsStatement,
  isFullStatement,
  lastPositionStatement,
  lengthStatement,
  padIds,
  rowsPerStatement,
  statsStatement,
  storedRowsStatement,
  unlockedRowsStatement,
} from './queue/statements.ts'
import { isLockTimeout } from './server/errors.ts'
import { isReset } from './sql.ts'

type StatsRow = Record<'ready' | 'held_back' | 'taken' | 'blocked' | 'dead' | 'oldest', number>

const positionMax = String(2n ** 63n - 1n)

/** The database must have the tables and procedures of queues: see `schema.ts`. */
export function mysqlQueues(
  connection: MysqlConnection,
  options: SqlQueuesOptions,
): ClosableQueueStore {
  const { runtime } = options
  const { add: listen, notify } = topicSubscribers()
  const idle = createIdleConsumers(connection, runtime)

  async function callForRow<Row>(procedure: string, values: readonly MysqlValue[]): Promise<Row> {
    const [rows = []] = await connection.call(procedure, values)
    return rows[0] as Row
  }
  /** For the rare operations, which can afford a second round trip. */
  async function verifyId({ id, name }: SqlQueue): Promise<number> {
    await connection.call('holdfast_queue_verify', [id, name])
    return id
  }
  async function redrive(
    queue: SqlQueue,
    ids: string | null,
    last: string,
    positions?: readonly string[],
  ): Promise<number> {
    const id = await verifyId(queue)
    const row = await connection.sized([`dead letters ${id}`], (bytes) =>
      callForRow<{ moved: number }>('holdfast_queue_redrive', [
        id,
        ids,
        positionList(positions),
        last,
        bytes,
      ]),
    )
    return row.moved
  }

  async function selectIds(text: string, rows: readonly string[]): Promise<ReadonlySet<string>> {
    const ids = new Set<string>()
    for (let from = 0; from < rows.length; from += rowsPerStatement) {
      const values = padIds(rows.slice(from, from + rowsPerStatement))
      for (const { id } of await connection.urgent.query<{ id: string }>(text, values)) ids.add(id)
    }
    return ids
  }

  const engine: SqlQueueEngine = {
    durability: 'as the server is set: innodb_flush_log_at_trx_commit, on one machine',
    flag: Number,
    outages: connection.outages,
    declare: (...values) => callForRow<QueueRow>('holdfast_queue_declare', values),
    async isFull({ id, name }) {
      const [row] = await connection.query<{ most: number }>(lengthStatement, [id, name])
      if (row === undefined) return false // `publish` finds that the queue is gone
      const rows = await connection.query(isFullStatement, [id, id, String(row.most - 1)])
      return rows.length > 0
    },
    split: splitIntoPackets,
    publish: ({ id, name }, json) =>
      connection.call('holdfast_queue_publish_verified', [id, name, json]),
    async publishChecked({ id, name }, json) {
      const procedure = 'holdfast_queue_publish_checked_verified'
      const row = await callForRow<{ stored: string }>(procedure, [id, name, json])
      return row.stored.match(/-?\d+/g)?.map(Number) ?? []
    },
    hasLockTimeouts: false,
    isLockTimeout,
    async unlockedRows(rows) {
      const stored = await selectIds(storedRowsStatement, rows)
      const unlocked = await selectIds(unlockedRowsStatement, rows)
      return rows.filter((row) => unlocked.has(row) || !stored.has(row))
    },
    // Purges through empty publishes, which lock the queue first. A separate `delete` could deadlock with publishers.
    async purgeIds(queue, count) {
      const [row] = await connection.query<{ expired: number }>(expiredIdsStatement, [
        queue.id,
        count,
      ])
      const calls = Math.floor(Number(row?.expired ?? 0) / idsPurgedPerPublish)
      for (let call = 0; call < calls; call++) await engine.publishChecked(queue, '[]', 0)
    },
    wake: ({ name }) => notify(name),
    consumer: (ttlMs, find) => mysqlConsumer({ connection, runtime, ttlMs, find, listen, idle }),
    async stats(queue) {
      const [row] = await connection.query<StatsRow>(statsStatement, [await verifyId(queue)])
      if (row === undefined) throw new Error('a declared queue has a row')
      const { ready, blocked, dead, held_back: delayed, taken: inFlight, oldest } = row
      return { ready, delayed, inFlight, blocked, dead, oldestMs: Math.floor(oldest) }
    },
    async cancel(queue, id) {
      const procedure = 'holdfast_queue_cancel_and_forget'
      const row = await callForRow<{ cancelled: number }>(procedure, [await verifyId(queue), id])
      return Number(row.cancelled) === 1
    },
    async cancelledAgoMs(queue, id) {
      const [row] = await connection.query<{ ago: number }>(cancelledStatement, [
        await verifyId(queue),
        id,
      ])
      return row === undefined ? undefined : Number(row.ago)
    },
    deadLetters: async (queue, after, limit) =>
      connection.query<DeadLetterRow>(deadLettersStatement, [
        await verifyId(queue),
        after,
        String(limit),
      ]),
    async lastDeadPosition(queue) {
      const [row] = await connection.query<{ last: string }>(lastPositionStatement, [
        await verifyId(queue),
      ])
      return row?.last ?? '0'
    },
    async redrive(queue, ids, positions) {
      let total = 0
      for (let moved = -1; moved !== 0; total += moved) {
        moved = await redrive(queue, JSON.stringify(ids), positionMax, positions)
      }
      return total
    },
    redriveUpTo: (queue, position) => redrive(queue, null, position),
    async names(after, before) {
      const rows = await connection.query<{ name: string }>(namesStatement, [after, before])
      return rows.map(({ name }) => name)
    },
    list(name, { segment, place, rowId, fromMs, toMs, limit }) {
      const values = [name, place, place, rowId, fromMs, toMs, String(limit)]
      return connection.query<ListedRow>(listStatements[segment], values)
    },
    find: (name, id) => connection.query<ListedRow>(findStatement, [name, id]),
    isPaused: async (name) => (await connection.query(isPausedStatement, [name])).length > 0,
    async pause(queue, isPaused) {
      await connection.call('holdfast_queue_pause', [await verifyId(queue), Number(isPaused)])
      notify(queue.name)
    },
    async discard(queue, ids, position, positions) {
      const values = [
        await verifyId(queue),
        ids && JSON.stringify(ids),
        positionList(positions),
        position,
      ]
      for (let total = 0; ;) {
        const { gone, more } = await connection
          .sized([`dead letters ${queue.id}`], (bytes) =>
            callForRow<{ gone: number; more: number }>('holdfast_queue_discard', [
              ...values,
              bytes,
            ]),
          )
          .catch((cause: unknown) => {
            if (total === 0) throw cause
            throw new OutcomeUnknownError(`discarding failed after ${total} dead letters`, {
              cause,
            })
          })
        total += Number(gone)
        if (Number(more) !== 1) return total
      }
    },
    isGone: isReset,
    reportGone: ({ name }) => connection.reportReset(`the queue "${name}"`),
  }
  return sqlQueues(engine, options)
}
