/**
 * The commands of aggregates, and the checkpoints of their publishers.
 *
 * Commands keep their positions, so a checkpoint in any database stays valid. The exception is a SQLite target, where all
 * aggregates share one sequence: there each may be shifted by a constant.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { prefixRange } from '../../../drivers/shared/transfer/sql-store.ts'
import { assignAllPositions } from '../../../features/events/event-sourcing/event-order.ts'
import type { Cursor } from '../../../features/events/event-sourcing/event-store.ts'
import { publisherSchema } from '../../../features/events/event-sourcing/event-tables.ts'
import { listPaths, type Row, readPage } from '../transactional-work.ts'
import { type Databases, type Entry, type HistoryKind, query } from './history.ts'

const dialects = {
  sqlite: { position: 'e.seq', from: 'FROM holdfast_event e WHERE e.aggregate = ?' },
  mysql: {
    position: 'e.position',
    from: 'FROM holdfast_event e FORCE INDEX (by_position) WHERE e.aggregate = ?',
  },
  postgres: {
    position: 'o.position',
    from: `FROM holdfast_event_order o, LATERAL (SELECT * FROM holdfast_event WHERE seq = o.seq LIMIT 1) e
      WHERE o.aggregate = ?`,
  },
}
const columns = 'e.key, e.revision, e.id, e.events, e.at'

const toEntry = ({ position, key, revision, id, events, at }: Row): Entry => ({
  position: Number(position),
  values: [textOf(key), Number(revision), textOf(id), textOf(events), Number(at)],
})

async function readEnd(
  database: DatabaseStore,
  path: string,
  order: 'ASC' | 'DESC',
): Promise<Entry | undefined> {
  await assignAllPositions(database.dialect, (...all) => query(database, ...all), path)
  const { position, from } = dialects[database.dialect]
  const text = `SELECT ${position} AS position, ${columns} ${from} AND ${position} > 0 ORDER BY ${position} ${order} LIMIT 1`
  return (await query(database, text, path)).map(toEntry)[0]
}

/** Whether this command is at this position. */
export async function hasCursor(
  database: DatabaseStore,
  path: string,
  cursor: Cursor,
): Promise<boolean> {
  const { position, from } = dialects[database.dialect]
  const text = `SELECT e.id ${from} AND ${position} = ?`
  const [row] = await query(database, text, path, cursor.position)
  return row !== undefined && textOf(row.id) === cursor.id
}

export const shift = (position: number, offset: number): number =>
  position === 0 ? 0 : position + offset

/** What the target adds to the positions of an aggregate. Once a command is copied, the two first positions give it. */
async function findOffset({ namespace, from, to }: Databases, path: string): Promise<number> {
  const first = await readEnd(from, path, 'ASC')
  const copied = await readEnd(to, path, 'ASC')
  if (first === undefined) return 0
  if (copied !== undefined) return copied.position - first.position
  if (to.dialect !== 'sqlite') return 0
  const others = 'SELECT 1 FROM holdfast_event WHERE aggregate < ? OR aggregate >= ? LIMIT 1'
  const isShared = (await query(to, others, ...prefixRange(`${namespace}/`))).length > 0
  const [row] = await query(to, 'SELECT max(seq) AS seq FROM holdfast_event')
  const offset = Math.max(0, Number(row?.seq) + 1 - first.position)
  if (from.dialect !== 'sqlite' || isShared) return offset
  // The aggregates of one file interleave without a collision, if the target has no others.
  for (const other of await events.paths(to, namespace)) {
    const last = await readEnd(to, other, 'DESC')
    if (last === undefined) continue
    const cursor = { position: last.position, id: String(last.values[2]) }
    if (!(await hasCursor(from, other, cursor))) return offset
  }
  return 0
}

const writeOnPostgres = (tuples: string): string => `WITH
  given (position, aggregate, key, revision, id, events, at) AS (VALUES ${tuples}),
  added AS (INSERT INTO holdfast_event (aggregate, key, revision, id, events, at)
    SELECT aggregate, key, revision, id, events, at FROM given ORDER BY position RETURNING seq, key, revision),
  ordered AS (INSERT INTO holdfast_event_order (aggregate, position, seq)
    SELECT aggregate, position, seq FROM given JOIN added USING (key, revision))
  INSERT INTO holdfast_event_head (aggregate, position) SELECT aggregate, max(position) FROM given GROUP BY aggregate
  ON CONFLICT (aggregate) DO UPDATE SET position = excluded.position`

function write(database: DatabaseStore, path: string, entries: readonly Entry[]): Promise<unknown> {
  const repeat = (tuple: string): string => entries.map(() => tuple).join()
  const rest = `revision, id, events, at) VALUES ${repeat('(?, ?, ?, ?, ?, ?, ?)')}`
  const text = {
    sqlite: `INSERT INTO holdfast_event (seq, aggregate, key, ${rest}`,
    mysql: `INSERT INTO holdfast_event (position, aggregate, \`key\`, ${rest}`,
    postgres: writeOnPostgres(repeat('(?::bigint, ?, ?, ?::bigint, ?, ?, ?::bigint)')),
  }[database.dialect]
  const values = entries.flatMap(({ position, values }) => [position, path, ...values])
  return database.run({ text, values })
}

async function copyPublishers(
  { from, to }: Databases,
  path: string,
  offset: number,
): Promise<void> {
  const table = 'holdfast_event_publisher'
  if (!(await hasTable(from, table))) return
  for (const row of await query(from, `SELECT * FROM ${table} WHERE aggregate = ?`, path)) {
    const key = [path, textOf(row.topic)]
    await query(to, `DELETE FROM ${table} WHERE aggregate = ? AND topic = ?`, ...key)
    const insert = `INSERT INTO ${table} (aggregate, topic, position, id) VALUES (?, ?, ?, ?)`
    await query(to, insert, ...key, shift(Number(row.position), offset), textOf(row.id))
  }
}

export const events: HistoryKind = {
  kind: 'events',
  noun: 'aggregate',
  schema: publisherSchema,
  tables: [
    'event',
    'event_pending',
    'event_order',
    'event_head',
    'event_snapshot',
    'event_publisher',
  ],
  pathColumn: 'aggregate',
  async paths(database, namespace) {
    const list = (table: string) => listPaths(database, namespace, table, 'aggregate')
    return [
      ...new Set([...(await list('holdfast_event')), ...(await list('holdfast_event_publisher'))]),
    ]
  },
  last: (database, path) => readEnd(database, path, 'DESC'),
  // An erasure may have emptied its events since.
  async includes(database, path, { values: [key = '', revision = 0, id = '', , at = 0] }) {
    const text = `SELECT 1 AS found FROM holdfast_event e
      WHERE e.aggregate = ? AND e.key = ? AND e.revision = ? AND e.id = ? AND e.at = ?`
    return (await query(database, text, path, key, revision, id, at)).length > 0
  },
  async read(database, path, after) {
    const { position, from } = dialects[database.dialect]
    const rows = await readPage(database, {
      columns: `${position} AS position, ${columns}`,
      large: 'e.events',
      from: `${from} AND ${position} > ? ORDER BY ${position}`,
      values: [path, after],
    })
    return rows.map(toEntry)
  },
  offset: findOffset,
  write,
  finish: copyPublishers,
}
