/**
 * Deletes the rows of keys that a database does not hold: copies that were given up, and originals whose copy is verified.
 */

import { ConfigurationError, StoreBusyError } from '../../../errors.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../schema/engine.ts'
import type { Side } from '../schema/schema.ts'
import { pageKeysMax, selectKeys } from './copy.ts'
import { findLooseKeys, requireSameKey } from './references.ts'
import { forgetCounts, requireOnlyCopies } from './row-counts.ts'
import { requireUnchanged } from './row-digests.ts'
import type { Field, Layout, Selection } from './row-sql.ts'
import { deletePage, pageRowsMax } from './row-steps.ts'

export const rowid: readonly Field[] = [{ name: '_rowid_', type: 'integer' }]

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

/** Deletes up to a page of rows from each table. @returns whether none is left. */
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
  yield* requireUnchanged(side, layout, keys)
  // The rows that a trigger adds cannot be told from those of another writer.
  let left = counted === undefined || schema.firesTriggers ? Number.POSITIVE_INFINITY : counted
  yield forgetCounts(shard, keys)
  if (isEnforced) yield* requireNoCascade(side, layout, keys)
  const exists = all.map(
    ({ table, where }, at) =>
      `SELECT ${at} AS at FROM (SELECT 1 AS one FROM ${table} WHERE ${where} LIMIT 1) AS found`,
  )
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
      const deleted = yield* deletePage(shard.dialect, all[at] as Selection, id)
      left -= deleted
      // This rolls back. The count of the next attempt names the key.
      if (left < 0)
        throw new StoreBusyError(`"${shard.name}" got new rows of keys that were being deleted`)
      if (deleted >= pageRowsMax) return false
    }
    yield* runTogether(shard, all.slice(0, atOnce).reverse().map(deleteSql))
  }
}

/**
 * Deletes one page of the rows of buckets that have left, or of the copy records of those that stay.
 * @returns whether it was the last page.
 */
export function* cleanUp(side: Side, layout: Layout, isEnforced: boolean): Steps<boolean> {
  const { sql, scope } = side.shard
  const { rows } = yield sql(
    `SELECT shard_key, state FROM holdfast_shard_copied JOIN holdfast_shard_bucket USING (scope, bucket)
     WHERE scope = ? AND state IN ('left', 'owned') LIMIT ${pageKeysMax}`,
    scope,
  )
  if (rows.length === 0) return true
  const gone = rows.filter(({ state }) => state === 'left').map((row) => String(row.shard_key))
  if (gone.length > 0 && !(yield* deleteKeys(side, layout, gone, isEnforced))) return false
  const text = `DELETE FROM holdfast_shard_copied WHERE scope = ? AND shard_key IN (${rows.map(() => '?')})`
  yield sql(text, scope, ...rows.map((row) => row.shard_key))
  yield forgetCounts(
    side.shard,
    rows.map((row) => String(row.shard_key)),
  )
  return rows.length < pageKeysMax
}
