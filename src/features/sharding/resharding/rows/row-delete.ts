/**
 * Deletes the rows of keys that a database does not hold: copies that were given up, and originals whose copy is verified.
 */

import { ConfigurationError, StoreBusyError } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Row } from '../../database/dialects.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../schema/engine.ts'
import type { Side } from '../schema/schema.ts'
import { chooseCursor, walkChunks } from './chunks.ts'
import { type CopyContext, pageKeysMax, read, selectKeys, write } from './copy.ts'
import { findLooseKeys, requireSameKey } from './references.ts'
import type { Field, Layout, Selection } from './row-sql.ts'
import { type Checksum, deletePage, measure, noRows, rowid } from './row-steps.ts'
import {
  addRows,
  countRows,
  emptyDigest,
  forgetTotals,
  isUpdated,
  readTotals,
  requireOnlyCopies,
  type Tally,
  tally,
} from './row-totals.ts'
import { writeSizeOf } from './write-size.ts'

type Throttle = CopyContext['throttle']

const summedRowsMax = 100_000

/** Only SQLite needs these. Its primary keys may contain NULL, except in a table without rowid. */
export function* readRowIdColumns({ shard, schema }: Side, table: string): Steps<readonly Field[]> {
  if (shard.dialect.name !== 'sqlite') return []
  const isWithoutRowid = (yield* query(`SELECT 1 FROM pragma_index_info('${table}')`)).length > 0
  return isWithoutRowid
    ? (schema.primaryKeys.get(table) ?? []).map((name) => ({ name, type: '' }))
    : rowid
}

/** Postgres checks foreign keys at the end of a statement, so one statement can write rows that refer to each other. */
export function* runTogether({ dialect }: Shard, statements: readonly string[]): Steps<void> {
  if (dialect.name !== 'postgres') for (const text of statements) yield* query(text)
  else if (statements.length > 0)
    yield* query(`WITH ${statements.map((text, at) => `holdfast_${at} AS (${text})`)} SELECT 1`)
}

export const deleteSql = ({ table, where }: Selection): string =>
  `DELETE FROM ${table} WHERE ${where}`

/** Where foreign keys are enforced, a deletion could cascade into the rows of another key. */
export function* requireNoCascade(
  side: Side,
  layout: Layout,
  keys: readonly string[],
): Steps<void> {
  yield* requireSameKey(side, layout, findLooseKeys(side, layout), 'referred', keys)
}

/** Deletes as many rows as one transaction may write. @returns whether none is left. */
export function* deleteKeys(
  side: Side,
  layout: Layout,
  keys: readonly string[],
  isEnforced: boolean,
): Steps<boolean> {
  const { shard, schema } = side
  const all = schema.order.map((table) => selectKeys(side, layout, table, keys))
  const atOnce = isEnforced ? schema.cyclic : 0
  const counted = yield* requireOnlyCopies(side, layout, keys)
  // The rows that a trigger adds cannot be told from those of another writer.
  let left = counted === undefined || schema.firesTriggers ? Number.POSITIVE_INFINITY : counted
  yield forgetTotals(shard, keys)
  if (isEnforced) yield* requireNoCascade(side, layout, keys)
  const exists = all.map(
    ({ table, where }, at) =>
      `SELECT ${at} AS at FROM (SELECT 1 AS one FROM ${table} WHERE ${where} LIMIT 1) AS found`,
  )
  let budget = writeSizeOf(shard)
  // A trigger that cannot be skipped may write to a table that was emptied before.
  for (let round = 0; ; round++) {
    const filled = (yield* query(exists.join(' UNION ALL ')))
      .map(({ at }) => Number(at))
      .sort((one, other) => other - one)
    if (filled.length === 0) return true
    if (round > all.length) {
      throw new ConfigurationError(
        `"${shard.name}" keeps rows of ${schema.order[filled[0] ?? 0]} that were deleted, as a trigger would`,
      )
    }
    for (const at of filled.filter((one) => one >= atOnce)) {
      const id = yield* readRowIdColumns(side, schema.order[at] ?? '')
      const deleted = yield* deletePage(shard.dialect, all[at] as Selection, id, budget)
      left -= deleted
      budget -= deleted
      // This rolls back. The count of the next attempt names the key.
      if (left < 0)
        throw new StoreBusyError(`"${shard.name}" got new rows of keys that were being deleted`)
      if (budget <= 0) return false
    }
    yield* runTogether(shard, all.slice(0, atOnce).reverse().map(deleteSql))
  }
}

/** Sums up a key of any size. */
async function tallyLargeKey(
  side: Side,
  layout: Layout,
  key: string,
  throttle: Throttle,
): Promise<Checksum> {
  let total = noRows
  function add(sums: Tally): Promise<void> {
    const { count, sum } = sums.get(key) ?? noRows
    total = { count: total.count + count, sum: total.sum + sum }
    return throttle(false)
  }
  // Only on SQLite do the rows pass through this process. A server's chunks need not be limited by bytes.
  const isServer = side.shard.dialect.name !== 'sqlite'
  for (const { table, count } of await read(side, countRows(side, layout, [key], summedRowsMax))) {
    const whole = selectKeys(side, layout, table, [key])
    const steps = (chunk: Selection) => tally(side, layout, [{ ...chunk, fields: whole.fields }])
    const cursor = await read(side, chooseCursor(side, layout, table, whole))
    if (!isServer) await walkChunks(side, whole, cursor, steps, add)
    else if (!cursor || count < summedRowsMax) await add(await read(side, steps(whole)))
    else await walkChunks(side, { ...whole, fields: [] }, cursor, steps, add, summedRowsMax)
  }
  return total
}

/** @throws {ConfigurationError} a key's rows differ from those that were copied. */
async function requireUnchanged(
  side: Side,
  layout: Layout,
  keys: readonly string[],
  throttle: Throttle,
): Promise<void> {
  const { shard, schema } = side
  function* readPage() {
    const stored = yield* readTotals(shard, keys)
    const summed = keys.filter((key) => stored.get(key)?.digest !== undefined)
    if (summed.length === 0) return undefined
    const selections = schema.order.map((table) => selectKeys(side, layout, table, summed))
    const fits = (yield* measure(shard.dialect, selections)) <= 1
    return { stored, summed, sums: fits ? yield* tally(side, layout, selections) : undefined }
  }
  const page = await read(side, readPage())
  if (page === undefined) return
  const { stored, summed, sums } = page
  if (sums === undefined && summed.length > 1) {
    for (const half of [summed.slice(0, summed.length >> 1), summed.slice(summed.length >> 1)])
      await requireUnchanged(side, layout, half, throttle)
    return
  }
  const empty = { count: 0, digest: emptyDigest(side, layout) }
  for (const key of summed) {
    const present = sums ? sums.get(key) : await tallyLargeKey(side, layout, key, throttle)
    if (!isUpdated(stored.get(key) ?? empty, addRows(empty, present))) continue
    throw new ConfigurationError(
      `"${shard.name}" has rows of the key "${key}" that were updated outside its shard(key) after the resharding copied them; repeat that update through shard(key), and delete the key's rows there`,
    )
  }
  await throttle(false)
}

/** Deletes the rows of buckets that have left, and the copy records of those that stay. */
export async function cleanUp(side: Side, layout: Layout, throttle: Throttle): Promise<void> {
  const { shard } = side
  const { sql, scope } = shard
  for (let isLast = false; !isLast; ) {
    const { rows } = await shard.run(
      sql(
        `SELECT shard_key, state, move_id FROM holdfast_shard_copied JOIN holdfast_shard_bucket USING (scope, bucket)
       WHERE scope = ? AND state IN ('left', 'owned') LIMIT ${pageKeysMax}`,
        scope,
      ),
    )
    if (rows.length === 0) return
    const keyOf = (row: Row): string => textOf(row.shard_key)
    const gone = rows.filter(({ state }) => state === 'left')
    // The other ones are abandoned copies.
    const moved = gone.filter((row) => row.move_id !== '').map(keyOf)
    if (moved.length > 0) await requireUnchanged(side, layout, moved, throttle)
    function* deletePageOfKeys(isEnforced: boolean): Steps<boolean> {
      if (gone.length > 0 && !(yield* deleteKeys(side, layout, gone.map(keyOf), isEnforced)))
        return false
      const text = `DELETE FROM holdfast_shard_copied WHERE scope = ? AND shard_key IN (${rows.map(() => '?')})`
      yield sql(text, scope, ...rows.map(keyOf))
      yield forgetTotals(shard, rows.map(keyOf))
      return true
    }
    while (!(await write(side, deletePageOfKeys))) await throttle(true)
    isLast = rows.length < pageKeysMax
  }
}
