/**
 * Copies the rows that stop a repeat: the markers of inboxes, participants and idempotency keys, and the last numbers of gapless
 * sequences. They stay true in the source, so either side can be the engine of `database` afterwards.
 */

import { silentObserver } from '../../core/observability/observer.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { SqlSchema } from '../../core/runtime/migrations/sql-schema.ts'
import { ensureSchema, hasTable } from '../../core/runtime/migrations/sql-target.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { textOf } from '../../core/sql/join/runner.ts'
import { gaplessSequenceSchema } from '../../features/coordination/ids/gapless-sequence.ts'
import { inboxSchema } from '../../features/messaging/inbox/inbox.ts'
import { responseSchema } from '../../features/transactions/idempotency/response-table.ts'
import { participantSchema } from '../../features/transactions/participant/marker-table.ts'
import type { Stores } from './checks.ts'
import { listPaths, type Row, readPage } from './transactional-work.ts'

interface MarkerTable {
  readonly table: string
  readonly schema: SqlSchema
  /** The first column begins with the namespace and a slash. */
  readonly key: readonly [string, string?]
  /** Many rows share the first column of the key. */
  readonly isGrouped?: true
  /** The last decides a conflict: the row with the higher rank stays. MySQL assigns them in this order. */
  readonly others: readonly string[]
  rank?(column: string): string
}

const markerTables: readonly MarkerTable[] = [
  {
    table: 'holdfast_inbox',
    schema: inboxSchema,
    key: ['inbox', 'id'],
    isGrouped: true,
    others: ['at'],
  },
  {
    table: 'holdfast_effects',
    schema: participantSchema,
    key: ['scope', 'id'],
    isGrouped: true,
    others: ['result', 'at_ms', 'state'],
    rank: (state) => `CASE ${state} WHEN 'new' THEN 0 WHEN 'applied' THEN 1 ELSE 2 END`,
  },
  {
    table: 'holdfast_answer',
    schema: responseSchema,
    key: ['id', 'request'],
    others: ['answer', 'forget_at'],
  },
  { table: 'holdfast_sequence', schema: gaplessSequenceSchema, key: ['name'], others: ['number'] },
]

/** There is no checkpoint, so a crash repeats all of it. */
export async function copyMarkers(
  runtime: Runtime,
  { namespace, source: { database: from }, target: { database: to } }: Stores,
  beforeWrite: (table: string) => Promise<void>,
): Promise<void> {
  if (from === undefined || to === undefined) return
  for (const marker of markerTables) {
    if (!(await hasTable(from, marker.table))) continue
    let creating: Promise<unknown> | undefined
    for await (const rows of readMarkers(from, namespace, marker)) {
      creating ??= ensureSchema({ runtime, observer: silentObserver }, to, marker.schema)
      await creating
      await beforeWrite(marker.table)
      await writeMarkers(to, marker, rows)
    }
  }
}

async function* readMarkers(
  database: DatabaseStore,
  namespace: string,
  { table, key, isGrouped, others }: MarkerTable,
): AsyncIterable<readonly Row[]> {
  const [first, second = first] = key
  const columns = [...key, ...others].join(', ')
  const large = others.length > 1 ? (others[0] as string) : first
  // A prefix is a range only in a binary collation, which `holdfast_effects` lacks on Postgres. `0` follows the slash.
  const where = isGrouped
    ? `${first} = ? AND ${second} > ?`
    : `${first} >= ? AND ${first} < ? AND (${first} > ? OR ${second} > ?)`
  const from = `FROM ${table} WHERE ${where} ORDER BY ${key.join(', ')}`
  const starts = isGrouped ? await listPaths(database, namespace, table, first) : [`${namespace}/`]
  for (const start of starts) {
    // The cursor is the key of the last row.
    let path = start
    let after = ''
    for (;;) {
      const values = isGrouped ? [path, after] : [path, `${namespace}0`, path, after]
      const rows = await readPage(database, { columns, large, from, values })
      const last = rows.at(-1)
      if (last === undefined) break
      yield rows
      path = textOf(last[first])
      after = textOf(last[second])
    }
  }
}

async function writeMarkers(
  database: DatabaseStore,
  { table, key, others, rank = (column) => column }: MarkerTable,
  rows: readonly Row[],
): Promise<void> {
  const { dialect } = database
  const columns = [...key, ...others] as string[]
  const tuples = rows
    .map((row) => columns.map((column) => textOf(row[column])))
    // Postgres refuses every call with a NUL in its id, so such a call cannot repeat there.
    .filter((tuple) => dialect !== 'postgres' || !tuple.some((text) => text.includes('\0')))
  if (tuples.length === 0) return
  const copied = (column: string): string =>
    dialect === 'mysql' ? `VALUES(${column})` : `excluded.${column}`
  const decisive = others.at(-1) as string
  const isLater = `${rank(`${table}.${decisive}`)} < ${rank(copied(decisive))}`
  const onConflict =
    dialect === 'mysql'
      ? `ON DUPLICATE KEY UPDATE ${others.map((one) => `${one} = IF(${isLater}, ${copied(one)}, ${one})`)}`
      : `ON CONFLICT (${key}) DO UPDATE SET ${others.map((one) => `${one} = ${copied(one)}`)} WHERE ${isLater}`
  const placeholders = tuples.map(() => `(${columns.map(() => '?')})`)
  await database.run({
    text: `INSERT INTO ${table} (${columns}) VALUES ${placeholders} ${onConflict}`,
    values: tuples.flat(),
  })
}
