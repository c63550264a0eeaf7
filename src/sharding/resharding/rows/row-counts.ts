/**
 * Keeps the mover from deleting rows that it did not copy. Both databases store how many rows of a key were copied, and a
 * deletion first checks that there are no more. The counts are rows of `holdfast_shard_copied` under a scope of their own,
 * with the count in place of the bucket.
 */
import { ConfigurationError } from '../../../errors.ts'
import { textOf } from '../../../primitives/join/runner.ts'
import type { Statement } from '../../database/dialects.ts'
import { logKeys } from '../../database/ownership.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { queryEach } from '../schema/engine.ts'
import type { Side } from '../schema/schema.ts'
import { selectKeys } from './copy.ts'
import { digestScope } from './row-digests.ts'
import { keyColumns, type Layout } from './row-sql.ts'

/** One for each table and key that has rows. */
export interface RowCount {
  readonly table: string
  readonly key: string
  readonly count: number
}

const countScope = ({ scope }: Shard): string => `${scope} rows`
const placeholders = (keys: readonly string[]): string => keys.map(() => '?').join()

const totalOf = (counts: readonly RowCount[], key: string): number =>
  counts.reduce((sum, one) => (one.key === key ? sum + one.count : sum), 0)

export function* countRows(side: Side, layout: Layout, keys: readonly string[]): Steps<RowCount[]> {
  const { dialect } = side.shard
  const { order } = side.schema
  const results = yield* queryEach(
    order.map((name) => {
      const { table, where } = selectKeys(side, layout, name, keys)
      return `SELECT ${dialect.keyText(keyColumns(dialect, layout, name))} AS label, count(*) AS count FROM ${table} WHERE ${where} GROUP BY 1`
    }),
  )
  return order.flatMap((table, at) =>
    (results[at] ?? []).map((row) => ({ table, key: textOf(row.label), count: Number(row.count) })),
  )
}

export const forgetCounts = (shard: Shard, keys: readonly string[]): Statement =>
  shard.sql(
    `DELETE FROM holdfast_shard_copied WHERE scope IN (?, ?) AND shard_key IN (${placeholders(keys)})`,
    countScope(shard),
    digestScope(shard),
    ...keys,
  )

export function* saveCounts(
  shard: Shard,
  keys: readonly string[],
  counts: readonly RowCount[],
): Steps<void> {
  yield forgetCounts(shard, keys)
  const totals = new Map(keys.map((key) => [key, totalOf(counts, key)]))
  yield logKeys({ ...shard, scope: countScope(shard) }, 'copied', totals)
}

/**
 * A copied key has no count while it is written or deleted in several transactions, or if release 0.4 copied it.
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
  const copied = new Map(rows.map((row) => [textOf(row.shard_key), row.count]))
  const known = keys.filter((key) => copied.get(key) !== null)
  if (known.length === 0) return undefined
  const present = counts ?? (yield* countRows(side, layout, known))
  const stray = known.find((key) => totalOf(present, key) > Number(copied.get(key) ?? 0))
  const total = present.reduce((sum, { count }) => sum + count, 0)
  if (stray === undefined) return known.length === keys.length ? total : undefined
  const tables = present.flatMap(({ table, key }) => (key === stray ? table : []))
  throw new ConfigurationError(
    `"${shard.name}" has rows of the key "${stray}" that were written outside its shard(key), and that the resharding did not copy; insert them through shard(key), and delete them from ${tables.join(' or ')} there`,
  )
}
