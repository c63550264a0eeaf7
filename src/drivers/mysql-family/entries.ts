/**
 * `EntryStore` on MySQL and MariaDB, in the table of records. Reads and unconditional writes share statements. Conditional writes
 * share the procedure of records, because a statement reports only how many rows it has changed.
 *
 * An entry is a key with a value, a version and an expiry. A row is live until its expiry, unless its value is null, which
 * marks the tombstone of a deleted record. A write takes one of these paths, by its `expected`:
 *
 * - `any`: one multi-row upsert for the whole batch, since no row can be refused.
 * - `absent`, `present` or a version: `holdfast_record_put_many`, which reports each row and skips locked ones. In SQL,
 *   `present` is the version 0, which matches any live row.
 * - The same, if it has a long value, stays skipped or is alone in its batch: `sendAlone`, which waits for the row's lock.
 */
import {
  type EntryStore,
  type EntryWrite,
  entrySpacePrefix,
} from '../../core/ports/data/entry-store.ts'
import type { RecordWrite } from '../../core/ports/record-store.ts'
import { createBatcher, splitOnRefusal } from '../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { batchedEntries, inLockOrder } from '../shared/entries/batched-entries.ts'
import { liveKeys, type SqlEntryTable, sqlKeyIndexes } from '../shared/entries/live-keys.ts'
import { type SweptPage, sweepWindow, sweepWithCursor } from '../shared/entries/sweep-cursor.ts'
import {
  batchedLengthMax,
  batchesInFlightMax,
  recordId,
  type WriteReply,
} from '../shared/records/batched-records.ts'
import type { MysqlStatements } from './client.ts'
import { batchSizeMax, skippingLocked, writeProcedures } from './record-batches.ts'
import { nowUs } from './sql.ts'

const byKey = 'holdfast_record force index (primary)'
const byExpiry = 'holdfast_record force index (holdfast_record_expires)'
const isLive = `value is not null and expires > ${nowUs}`
const integer = 'cast(? as signed)'
const fromNow = `${nowUs} + ${integer} * 1000`
/** The time in milliseconds × 1,024, computed from microseconds. Must agree with `holdfast_record_put`. */
const clockVersion = `${nowUs} * 128 div 125`
const nextVersion = `version = greatest(version + 1, ${clockVersion})`
const ifExpected = `where space = ? and name = ? and ${integer} in (0, version) and ${isLive}`

const updateStatement = `update ${byKey}
  set ${nextVersion}, value = coalesce(?, value), expires = coalesce(${fromNow}, expires) ${ifExpected}`
const deleteStatement = `delete from holdfast_record ${ifExpected}`

/**
 * The times of a `SweptPage`. `edge` limits a sweep to about `sweepWindow` rows of the index, because the index also has the
 * expired rows of other spaces, which the sweep must step over.
 */
const boundsStatement = `select ${nowUs} as now,
  (select expires from ${byExpiry} where expires between ${integer} and ${nowUs}
    order by expires limit 1 offset ${sweepWindow}) as edge,
  (select expires from ${byExpiry} where expires > ${nowUs} order by expires limit 1) as next`
const expiredStatement = `select space, name, expires from ${byExpiry}
  where expires between ${integer} and ${integer} and left(space, ?) = ? order by expires limit ?`

/** The server keeps a prepared statement for each length, so the last item is repeated up to a power of two. */
const padded = <Item>(items: readonly Item[]): Item[] =>
  Array.from(
    { length: 2 ** Math.ceil(Math.log2(items.length)) },
    (_, index) => (items[index] ?? items.at(-1)) as Item,
  )

export function mysqlEntries(
  connection: MysqlStatements,
  timers: Timers,
  scope: (space: string) => string,
  scheduleRecordSweep: () => void,
): EntryStore {
  const table: SqlEntryTable = {
    byKey,
    byExpiry,
    key: 'name',
    expires: 'expires',
    now: nowUs,
    count: '?',
    query: (text, values) => connection.query(text, values.map(String)),
  }
  const batched = batchedEntries(timers, { sizeMax: 64, inFlightMax: 4 }, (space) => ({
    async read(reads, bytesMax) {
      const keys = padded(reads.map(({ key }) => key))
      // A value above `bytesMax` comes back empty, which keeps the reply of a batch small. `batchedEntries` then reads it
      // alone.
      const rows = await connection.query<Record<'name' | 'value' | 'version', string>>(
        `select name, if(length(value) > ?, '', value) as value, cast(version as char) as version
          from ${byKey} where space = ? and name in (${keys.map(() => '?')}) and ${isLive}`,
        [bytesMax, scope(space), ...keys],
      )
      const found = new Map(rows.map((row) => [row.name, row]))
      return reads.map(({ key }) => found.get(key))
    },
    write: splitOnRefusal(async (writes: readonly EntryWrite[]) => {
      const rows = padded(inLockOrder(writes))
      await connection.query(
        `insert into holdfast_record (space, name, version, value, expires)
          values ${rows.map(() => `(?, ?, ${clockVersion}, ?, ${fromNow})`)}
          on duplicate key update ${nextVersion}, value = values(value), expires = values(expires)`,
        rows.flatMap(({ key, value = null, expiresInMs = null }) => [
          scope(space),
          key,
          value,
          expiresInMs,
        ]),
      )
      return writes.map(() => true)
    }),
  }))

  const procedures = writeProcedures(connection, scope)

  /**
   * An update or a deletion is one statement, which is cheaper than the procedure. A statement cannot return the new version,
   * but entries need only know whether the write happened.
   * @returns `null` if the condition does not hold.
   */
  async function sendAlone(write: RecordWrite): Promise<WriteReply> {
    const { space, key, expected, value = null, expiresInMs = null } = write
    if (expected === 'absent') return procedures.sendAlone(write)
    const target = [scope(space), key, expected]
    const header: unknown = await (expiresInMs === 0
      ? connection.query(deleteStatement, target)
      : connection.query(updateStatement, [value, expiresInMs, ...target]))
    return (header as { readonly affectedRows: number }).affectedRows > 0 ? 'written' : null
  }

  const sendBatched = createBatcher({
    sizeMax: batchSizeMax,
    inFlightMax: batchesInFlightMax,
    failuresMax: 3,
    keyOf: recordId,
    defer: timers.defer,
    send: skippingLocked({ ...procedures, sendAlone }),
  })

  async function putIf(space: string, { key, expected, value, expiresInMs }: EntryWrite) {
    const version = expected === 'present' ? '0' : expected
    const write: RecordWrite = {
      space,
      key,
      expected: version === 'absent' ? version : BigInt(version),
      ...(value !== undefined && { value }),
      ...(expiresInMs !== undefined && { expiresInMs }),
    }
    const isLong = (value?.length ?? 0) > batchedLengthMax
    return (await (isLong ? sendAlone(write) : sendBatched(write))) !== null
  }

  return {
    get: batched.get,
    put: (space, write) =>
      write.expected === 'any' ? batched.put(space, write) : putIf(space, write),
    keys: (space, range) => liveKeys(sqlKeyIndexes(table, scope(space)), range),
    sweep: sweepWithCursor((fromUs, limit) => {
      scheduleRecordSweep()
      return sweepPage(connection, scope(entrySpacePrefix), fromUs, limit)
    }),
  }
}

/** Finds the rows without locks and deletes them by key, because a range deletion would lock gaps that writers need. */
async function sweepPage(
  connection: MysqlStatements,
  prefix: string,
  fromUs: number,
  limit: number,
): Promise<SweptPage> {
  const bounds = (await connection.query(boundsStatement, [String(fromUs)]))[0] as SweptPage
  const rows = await connection.query<{ space: string; name: string; expires: number }>(
    expiredStatement,
    [fromUs, bounds.edge ?? bounds.now, [...prefix].length, prefix, limit].map(String),
  )
  for (const space of new Set(rows.map((row) => row.space))) {
    const names = rows.filter((row) => row.space === space).map(({ name }) => name)
    while (names.length > 0) {
      // From 1,000 items on, MariaDB turns a list into a subquery, and 512 is the largest padded length below that. The
      // deletion checks the expiry again, because the entry may have been written since it was found.
      const part = padded(names.splice(0, 512))
      await connection.query(
        `delete holdfast_record from ${byKey} where space = ? and name in (${part.map(() => '?')}) and expires <= ${nowUs}`,
        [space, ...part],
      )
    }
  }
  return { ...bounds, last: rows[limit - 1]?.expires ?? null }
}
