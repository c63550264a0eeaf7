/**
 * Keeps the mover from deleting rows that it did not copy, or that were updated since by a writer that bypassed the shards. Both
 * databases store the count and a digest of the copied rows of each key, and a deletion first checks them. The digest is a sum,
 * so a copy of single rows can keep it up to date.
 *
 * They are rows of `holdfast_shard_copied` under scopes of their own, with the number in place of the bucket.
 */

import { ConfigurationError } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { textHash } from '../../../services/hashing/half-sip-hash.ts'
import type { Statement } from '../../database/dialects.ts'
import { placeholders } from '../../database/literals.ts'
import { logKeys } from '../../database/ownership.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { queryEach } from '../../database/shard.ts'
import { columnList, type Side, shardedName } from '../schema/schema.ts'
import { selectKeys } from './copy.ts'
import { keyColumns, keyTextSql, type Layout, type Selection } from './row-sql.ts'
import { addChecksums, type Checksum, checksums, noRows } from './row-steps.ts'

/** One for each table and key that has rows. */
export interface RowCount {
  readonly table: string
  readonly key: string
  readonly count: number
}

export interface Total {
  readonly count: number
  /** Its high half stands for the columns, which must be equal for a comparison. Its low half is the sum. */
  readonly digest?: number | undefined
}

/** By key. A key has none while it is replaced or deleted in several transactions, or if release 0.4 copied it. */
export type Totals = ReadonlyMap<string, Total | undefined>
export type Tally = ReadonlyMap<string, Checksum>

const sumBits = 16
const sumMask = 2 ** sumBits - 1
const hash = textHash()
const countScope = ({ scope }: Shard): string => `${scope} rows`
const digestScope = ({ scope }: Shard): string => `${scope} sums`

export const countOf = (counts: readonly RowCount[], key: string): number =>
  counts.reduce((sum, one) => (one.key === key ? sum + one.count : sum), 0)

/** @param limit stops counting a table at so many rows. */
export function* countRows(
  side: Side,
  layout: Layout,
  keys: readonly string[],
  limit?: number,
): Steps<RowCount[]> {
  const { dialect } = side.shard
  const { order } = side.schema
  const results = yield* queryEach(
    order.map((name) => {
      const { table, where } = selectKeys(side, layout, name, keys)
      const columns = keyColumns(dialect, layout, name)
      const rows = `SELECT ${columns} FROM ${table} WHERE ${where}${limit ? ` LIMIT ${limit}` : ''}`
      // On MySQL, two spellings of a key can be equal as columns.
      const groups = dialect.name === 'mysql' ? 1 : columns
      return `SELECT ${dialect.keyText(columns)} AS label, count(*) AS count FROM (${rows}) AS counted GROUP BY ${groups}`
    }),
  )
  return order.flatMap((table, at) =>
    (results[at] ?? []).map((row) => ({ table, key: textOf(row.label), count: Number(row.count) })),
  )
}

/** A broadcast can cascade into rows that have left, and so can the mover's update of a referenced value. */
function mayCascade({ schema }: Side, { tables }: Layout): boolean {
  return schema.foreignKeys.some(({ parent, parentColumns }) => {
    const table = shardedName(tables, parent) ?? ''
    const id = [...(tables.get(table) ?? []), ...(schema.primaryKeys.get(table) ?? [])]
    return parentColumns.some((column) => !id.includes(column))
  })
}

/** Returns the digest of no rows, or `undefined` if triggers could change any column of a copied row. */
export function emptyDigest(side: Side, layout: Layout): number | undefined {
  const { foreignKeys, firesTriggers, traits, catalog } = side.schema
  const hasTriggers = traits.some((trait) => trait.includes(' TRIGGER '))
  const hasOtherParents = foreignKeys.some(({ parent }) => !shardedName(layout.tables, parent))
  if (firesTriggers || (hasTriggers && hasOtherParents)) return undefined
  const references = foreignKeys.map(({ child, columns }) => `${child} ${columns}`).sort()
  return hash(`${columnList(catalog)} ${references}`).high << sumBits
}

/** Counts and sums up rows by key, without the columns that a cascade can change. The rows must fit a page. */
export function* tally(side: Side, layout: Layout, selections: readonly Selection[]): Steps<Tally> {
  const { dialect } = side.shard
  const cascading = mayCascade(side, layout) ? side.schema.foreignKeys : []
  const stable = selections.map((selection) => {
    const table = shardedName(layout.tables, selection.table) ?? ''
    const isStable = (column: string): boolean =>
      layout.tables.get(table)?.includes(column) ||
      !cascading.some(({ child, columns }) => child === selection.table && columns.includes(column))
    const fields = selection.fields
      .filter(({ name }) => isStable(name))
      .sort((one, other) => (one.name < other.name ? -1 : 1))
    return { ...selection, fields, label: keyTextSql(dialect, layout, table) }
  })
  const sums = new Map<string, Checksum>()
  for (const byKey of yield* checksums(dialect, stable)) {
    for (const [key, sum] of byKey) sums.set(key, addChecksums(sums.get(key), sum))
  }
  return sums
}

export function addRows(
  { count, digest }: Total,
  added: Checksum = noRows,
  removed: Checksum = noRows,
): Total {
  const newCount = count + added.count - removed.count
  if (digest === undefined) return { count: newCount, digest }
  // The sum wraps around within its half.
  const change = Number(BigInt.asUintN(sumBits, added.sum - removed.sum))
  return { count: newCount, digest: (digest & ~sumMask) | ((digest + change) & sumMask) }
}

/** Other columns or counts prove nothing: a migration or a cascade may have changed them. */
export const isUpdated = (stored: Total, present: Total): boolean =>
  stored.digest !== undefined &&
  present.digest !== undefined &&
  stored.count === present.count &&
  stored.digest >> sumBits === present.digest >> sumBits &&
  stored.digest !== present.digest

export function* readTotals(shard: Shard, keys: readonly string[]): Steps<Totals> {
  const { rows } = yield shard.sql(
    `SELECT counted.shard_key, counted.bucket AS count, summed.bucket AS digest FROM holdfast_shard_copied counted
     LEFT JOIN holdfast_shard_copied summed ON summed.scope = ? AND summed.shard_key = counted.shard_key
     WHERE counted.scope = ? AND counted.shard_key IN (${placeholders(keys)})`,
    digestScope(shard),
    countScope(shard),
    ...keys,
  )
  return new Map(
    rows.map(({ shard_key: key, count, digest }) => [
      textOf(key),
      { count: Number(count), digest: digest === null ? undefined : Number(digest) },
    ]),
  )
}

export const forgetTotals = (shard: Shard, keys: readonly string[]): Statement =>
  shard.sql(
    `DELETE FROM holdfast_shard_copied WHERE scope IN (?, ?) AND shard_key IN (${placeholders(keys)})`,
    countScope(shard),
    digestScope(shard),
    ...keys,
  )

export function* saveTotals(shard: Shard, keys: readonly string[], totals: Totals): Steps<void> {
  yield forgetTotals(shard, keys)
  const counts = new Map<string, number>()
  const digests = new Map<string, number>()
  for (const [key, total] of totals) {
    if (total !== undefined) counts.set(key, total.count)
    if (total?.digest !== undefined) digests.set(key, total.digest)
  }
  if (counts.size > 0) yield logKeys({ ...shard, scope: countScope(shard) }, 'copied', counts)
  if (digests.size > 0) yield logKeys({ ...shard, scope: digestScope(shard) }, 'copied', digests)
}

/** Call it in the transaction that has replaced the rows. @returns the new totals. */
export function* updateTotals(
  shard: Shard,
  keys: readonly string[],
  added: Tally,
  removed: Tally,
): Steps<Totals> {
  const totals = new Map(yield* readTotals(shard, keys))
  for (const [key, total] of totals)
    totals.set(key, total && addRows(total, added.get(key), removed.get(key)))
  yield* saveTotals(shard, keys, totals)
  return totals
}

/**
 * Checks that this database has no more rows of these keys than the mover has copied.
 * @param counts the present ones, if the caller has them.
 * @returns the number of rows, if it has counted those of all keys.
 * @throws {ConfigurationError}
 */
export function* requireOnlyCopies(
  side: Side,
  layout: Layout,
  keys: readonly string[],
  counts?: readonly RowCount[],
): Steps<number | undefined> {
  const { shard } = side
  if (counts?.length === 0) return 0
  const { rows } = yield shard.sql(
    `SELECT listed.shard_key, counted.bucket AS count FROM holdfast_shard_copied listed
     LEFT JOIN holdfast_shard_copied counted ON counted.scope = ? AND counted.shard_key = listed.shard_key
     WHERE listed.scope = ? AND listed.shard_key IN (${placeholders(keys)})`,
    countScope(shard),
    shard.scope,
    ...keys,
  )
  // A key that is not listed has no copies. One that is listed without a count is half written, and cannot be checked.
  const copied = new Map(rows.map((row) => [textOf(row.shard_key), row.count]))
  const checkable = keys.filter((key) => copied.get(key) !== null)
  if (checkable.length === 0) return undefined
  const present = counts ?? (yield* countRows(side, layout, checkable))
  const stray = checkable.find((key) => countOf(present, key) > Number(copied.get(key) ?? 0))
  if (stray === undefined) {
    if (checkable.length < keys.length) return undefined
    return present.reduce((sum, { count }) => sum + count, 0)
  }
  const tables = present.filter(({ key }) => key === stray).map(({ table }) => table)
  throw new ConfigurationError(
    `"${shard.name}" has rows of the key "${stray}" that were written outside its shard(key), and that the resharding did not copy; insert them through shard(key), and delete them from ${tables.join(' or ')} there`,
  )
}
