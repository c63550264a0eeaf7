/**
 * Deletes the rows of keys that a database does not hold: copies that were given up, and originals whose copy is verified.
 */

import { ConfigurationError, StoreBusyError } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Row } from '../../database/dialects.ts'
import { type Field, placeholders } from '../../database/literals.ts'
import type { Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { halves } from '../../sql/list.ts'
import type { Side } from '../schema/schema.ts'
import { chooseCursor, walkChunks } from './chunks.ts'
import {
  type CopyContext,
  pageKeysMax,
  read,
  repeatThrottled,
  selectKeys,
  type Throttle,
  write,
  writeSizeOf,
} from './copy.ts'
import { findLooseKeys, requireSameKey } from './references.ts'
import type { Layout, Selection } from './row-sql.ts'
import { deleteSql } from './row-sql.ts'
import {
  addChecksums,
  type Checksum,
  deletePage,
  measure,
  noRows,
  rowid,
  runTogether,
} from './row-steps.ts'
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

const summedRowsMax = 100_000

/** Only SQLite needs these. Its primary keys may contain NULL, except in a table without rowid. */
export function* readRowIdColumns({ shard, schema }: Side, table: string): Steps<readonly Field[]> {
  if (shard.dialect.name !== 'sqlite') return []
  const isWithoutRowid = (yield* query(`SELECT 1 FROM pragma_index_info('${table}')`)).length > 0
  return isWithoutRowid
    ? (schema.primaryKeys.get(table) ?? []).map((name) => ({ name, type: '' }))
    : rowid
}

/** Where foreign keys are enforced, a deletion could cascade into the rows of another key. */
export function* requireNoCascade(
  side: Side,
  layout: Layout,
  keys: readonly string[],
): Steps<void> {
  const looseKeys = findLooseKeys(side.schema.foreignKeys, layout.tables)
  yield* requireSameKey(side, layout, looseKeys, 'referred', keys)
}

/** Deletes as many rows as one transaction may write. @returns whether none is left. */
function* deleteKeys(
  side: Side,
  layout: Layout,
  keys: readonly string[],
  isEnforced: boolean,
): Steps<boolean> {
  const { shard, schema } = side
  const selections = schema.order.map((table) => selectKeys(side, layout, table, keys))
  // Rows that refer to each other in a cycle can only be deleted together.
  const cyclicTables = isEnforced ? schema.cyclic : 0
  const counted = yield* requireOnlyCopies(side, layout, keys)
  // The rows that a trigger adds cannot be told from those of another writer.
  const rowsMax = schema.firesTriggers ? undefined : counted
  yield forgetTotals(shard, keys)
  if (isEnforced) yield* requireNoCascade(side, layout, keys)

  const budget = writeSizeOf(shard)
  let deleted = 0
  // A trigger that cannot be skipped may write to a table that was emptied before.
  for (let round = 0; ; round++) {
    const childrenFirst = (yield* findNonEmpty(selections)).reverse()
    if (childrenFirst.length === 0) return true
    if (round > selections.length) {
      throw new ConfigurationError(
        `"${shard.name}" keeps rows of ${schema.order[childrenFirst[0] ?? 0]} that were deleted, as a trigger would`,
      )
    }
    for (const at of childrenFirst.filter((one) => one >= cyclicTables)) {
      const id = yield* readRowIdColumns(side, schema.order[at] ?? '')
      deleted += yield* deletePage(shard.dialect, selections[at] as Selection, id, budget - deleted)
      // This rolls back. The count of the next attempt names the key.
      if (rowsMax !== undefined && deleted > rowsMax)
        throw new StoreBusyError(`"${shard.name}" got new rows of keys that were being deleted`)
      if (deleted >= budget) return false
    }
    yield* runTogether(shard, selections.slice(0, cyclicTables).reverse().map(deleteSql))
  }
}

/** Returns the indexes of the selections that have rows, in ascending order. */
function* findNonEmpty(selections: readonly Selection[]): Steps<number[]> {
  const probes = selections.map(
    ({ table, where }, at) =>
      `SELECT ${at} AS at FROM (SELECT 1 AS one FROM ${table} WHERE ${where} LIMIT 1) AS found`,
  )
  const rows = yield* query(probes.join(' UNION ALL '))
  return rows.map(({ at }) => Number(at)).sort((one, other) => one - other)
}

/** Deletes all rows that the target has of these keys. */
export async function deleteCopies(copy: CopyContext, keys: readonly string[]): Promise<void> {
  const { target } = copy
  await repeatThrottled(copy.throttle, () =>
    write(target, (isEnforced) => deleteKeys(target, copy, keys, isEnforced)),
  )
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
    total = addChecksums(total, sums.get(key))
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
    for (const half of halves(summed)) await requireUnchanged(side, layout, half, throttle)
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
  const keyOf = (row: Row): string => textOf(row.shard_key)
  const selectPage = sql(
    `SELECT shard_key, state, move_id FROM holdfast_shard_copied JOIN holdfast_shard_bucket USING (scope, bucket)
       WHERE scope = ? AND state IN ('left', 'owned') LIMIT ${pageKeysMax}`,
    scope,
  )
  for (;;) {
    const { rows } = await shard.run(selectPage)
    if (rows.length === 0) return
    const keys = rows.map(keyOf)
    const notHeld = rows.filter(({ state }) => state === 'left')
    // Without a move, the rows are abandoned copies, which may be incomplete.
    const moved = notHeld.filter((row) => row.move_id !== '').map(keyOf)
    if (moved.length > 0) await requireUnchanged(side, layout, moved, throttle)

    function* deletePageOfKeys(isEnforced: boolean): Steps<boolean> {
      if (notHeld.length > 0) {
        const isEmpty = yield* deleteKeys(side, layout, notHeld.map(keyOf), isEnforced)
        if (!isEmpty) return false
      }
      const text = `DELETE FROM holdfast_shard_copied WHERE scope = ? AND shard_key IN (${placeholders(keys)})`
      yield sql(text, scope, ...keys)
      yield forgetTotals(shard, keys)
      return true
    }
    await repeatThrottled(throttle, () => write(side, deletePageOfKeys))
    if (rows.length < pageKeysMax) return
  }
}
