/**
 * The steps that measure, read, sum up, insert and delete a selection of rows. No step holds more than a page.
 */

import { ConfigurationError } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { textHash } from '../../../services/hashing/half-sip-hash.ts'
import type { Dialect, Row } from '../../database/dialects.ts'
import { type Field, joinBalanced, tupleSql } from '../../database/literals.ts'
import type { Steps } from '../../database/shard.ts'
import { query, queryEach, type Shard } from '../../database/shard.ts'
import { insertSql, type Selection, sizeSql } from './row-sql.ts'

export const pageRowsMax = 5_000
/** A chunk of one large key has more rows than a page, but not more bytes. */
export const chunkRowsMax: number = 4 * pageRowsMax
/** A single row may be larger. */
export const pageBytesMax = 2_000_000
export const rowid: readonly Field[] = [{ name: '_rowid_', type: 'integer' }]
const insertLengthMax = 500_000

/** @returns the share of a page that the selections fill. Above 1 it is a lower bound. */
export function* measure(
  dialect: Dialect,
  selections: readonly Selection[],
  rowsMax: number = pageRowsMax,
): Steps<number> {
  const parts = selections.map(
    ({ table, fields, where }) => `SELECT count(*) AS count, sum(size) AS bytes FROM
      (SELECT ${sizeSql(dialect, fields)} AS size FROM ${table} WHERE ${where} LIMIT ${2 * rowsMax}) AS found`,
  )
  const rows = yield* query(parts.join(' UNION ALL '))
  const total = (name: string): number => rows.reduce((sum, row) => sum + Number(row[name] ?? 0), 0)
  return Math.max(total('count') / rowsMax, total('bytes') / pageBytesMax)
}

/** Each is the literals of one row, separated by commas. */
export function* readTuples(
  dialect: Dialect,
  { table, fields, where }: Selection,
): Steps<string[]> {
  const rows = yield* query(
    `SELECT ${tupleSql(dialect, fields)} AS tuple FROM ${table} WHERE ${where}`,
  )
  return toTuples(table, rows)
}

/** Takes one round trip. */
export function* readTuplesOfEach(
  dialect: Dialect,
  selections: readonly Selection[],
): Steps<string[][]> {
  const selects = selections.map(({ table, fields, where }) => {
    let tuple = tupleSql(dialect, fields)
    // The tables may differ in their character sets.
    if (dialect.name === 'mysql') tuple = `CONVERT(${tuple} USING ascii)`
    return `SELECT ${tuple} AS tuple FROM ${table} WHERE ${where}`
  })
  const results = yield* queryEach(selects)
  return selections.map(({ table }, at) => toTuples(table, results[at] ?? []))
}

function toTuples(table: string, rows: readonly Row[]): string[] {
  if (rows.some(({ tuple }) => tuple === null))
    throw new ConfigurationError(
      `a row of ${table} is too large to move; raise max_allowed_packet above twice its size`,
    )
  return rows.map((row) => textOf(row.tuple))
}

export interface Checksum {
  readonly count: number
  /** The sum of a hash of each row, so that neither order nor chunks matter. */
  readonly sum: bigint
}

export const noRows: Checksum = { count: 0, sum: 0n }
export const isSameChecksum = (one: Checksum = noRows, other: Checksum = noRows): boolean =>
  one.count === other.count && one.sum === other.sum

export const addChecksums = (one: Checksum = noRows, other: Checksum = noRows): Checksum => ({
  count: one.count + other.count,
  sum: one.sum + other.sum,
})

const hash = textHash()

/** SQLite has no hash function, so the caller must have measured the selection. */
function* sqliteChecksums(
  dialect: Dialect,
  { table, fields, where }: Selection,
  label: string,
): Steps<Map<string, Checksum>> {
  // The length in bytes shows text that is no UTF-8, which the client would read alike on both sides.
  const rows = yield* query(`SELECT label, tuple, length(CAST(tuple AS BLOB)) AS bytes
    FROM (SELECT ${label} AS label, ${tupleSql(dialect, fields)} AS tuple FROM ${table} WHERE ${where} LIMIT -1 OFFSET 0)`)
  const sums = new Map<string, { count: number; high: number; low: number }>()
  for (const row of rows) {
    const sum = sums.get(String(row.label)) ?? { count: 0, high: 0, low: 0 }
    const { high, low } = hash(String(row.tuple))
    sums.set(String(row.label), sum)
    sum.count += 1
    sum.high += high
    sum.low += low + Number(row.bytes)
  }
  return new Map(
    [...sums].map(([name, { count, high, low }]) => [
      name,
      { count, sum: (BigInt(high) << 32n) + BigInt(low) },
    ]),
  )
}

/** Equal values of these types are identical, and have the same hash in every database. */
const plainType = /^(bigint|boolean|date|uuid|timestamp[\w() ]*)$/
const integerType = /^(smallint|integer)$/
const textType = /^(text|character varying(\(\d+\))?)$/

/** Printing a row costs far more than hashing it, so only columns of other types are printed. */
function postgresHash({ quote }: Dialect, fields: readonly Field[]): string {
  const printed: string[] = []
  const hashes = fields.flatMap(({ name, type }, at) => {
    const column = quote(name)
    if (integerType.test(type)) return `coalesce(hashint8extended(${column}::int8, ${at + 1}), 0)`
    if (plainType.test(type)) return `hash_array_extended(ARRAY[${column}], ${at + 1})`
    if (textType.test(type))
      return `coalesce(hashtextextended(${column}::text COLLATE "C", ${at + 1}), 0)`
    printed.push(column)
    return []
  })
  if (printed.length > 0) hashes.push(`hashtextextended(ROW(${printed})::text COLLATE "C", 0)`)
  // The second hash shows values that have passed between rows.
  return `hashint8extended(${hashes.length > 0 ? joinBalanced(hashes, '#') : 0}, 1)`
}

/** Takes one round trip. @param selections each with an expression by which its rows are grouped. */
export function* checksums(
  dialect: Dialect,
  selections: readonly (Selection & { readonly label: string })[],
): Steps<Map<string, Checksum>[]> {
  if (dialect.name === 'sqlite') {
    const sums: Map<string, Checksum>[] = []
    for (const one of selections) sums.push(yield* sqliteChecksums(dialect, one, one.label))
    return sums
  }
  const sum = (fields: readonly Field[]): string =>
    dialect.name === 'postgres'
      ? `sum(${postgresHash(dialect, fields)})::text`
      : `CONCAT(SUM(CAST(CONV(LEFT(SHA2(${tupleSql(dialect, fields)}, 256), 15), 16, 10) AS UNSIGNED)))`
  const results = yield* queryEach(
    selections.map(
      ({ table, fields, where, label }) =>
        `SELECT ${label} AS label, count(*) AS count, ${sum(fields)} AS sum FROM ${table} WHERE ${where} GROUP BY 1`,
    ),
  )
  return results.map(
    (rows) =>
      new Map(
        rows.map((row) => [
          textOf(row.label),
          { count: Number(row.count), sum: BigInt(textOf(row.sum ?? 0)) },
        ]),
      ),
  )
}

export function* checksumOfEach(
  dialect: Dialect,
  selections: readonly Selection[],
): Steps<Checksum[]> {
  const sums = yield* checksums(
    dialect,
    selections.map((one) => ({ ...one, label: "'all'" })),
  )
  return sums.map((sum) => sum.get('all') ?? noRows)
}

export function* checksum(dialect: Dialect, selection: Selection): Steps<Checksum> {
  return (yield* checksumOfEach(dialect, [selection]))[0] ?? noRows
}

/** In statements of a limited length. @param suffix ends each, as `ON CONFLICT` does. */
export function* insertTuples(
  dialect: Dialect,
  selection: Selection,
  tuples: readonly string[],
  suffix = '',
): Steps<void> {
  let batch: string[] = []
  let length = 0
  for (const tuple of tuples) {
    if (batch.length > 0 && length + tuple.length >= insertLengthMax) {
      yield* query(insertSql(dialect, selection, batch) + suffix)
      batch = []
      length = 0
    }
    batch.push(tuple)
    length += tuple.length
  }
  if (batch.length > 0) yield* query(insertSql(dialect, selection, batch) + suffix)
}

/** Postgres checks foreign keys at the end of a statement, so one statement can write rows that refer to each other. */
export function* runTogether({ dialect }: Shard, statements: readonly string[]): Steps<void> {
  if (dialect.name !== 'postgres') {
    for (const text of statements) yield* query(text)
  } else if (statements.length > 0) {
    yield* query(`WITH ${statements.map((text, at) => `holdfast_${at} AS (${text})`)} SELECT 1`)
  }
}

/** Deletes about `rowsMax` rows. @param id identifies a row on SQLite. @returns how many. */
export function* deletePage(
  dialect: Dialect,
  { table, where }: Selection,
  id: readonly Field[],
  rowsMax: number,
): Steps<number> {
  const some = `FROM ${table} WHERE ${where} LIMIT ${rowsMax}`
  const columns = id.map(({ name }) => dialect.quote(name))
  const text = {
    // Partitions repeat a ctid, so the condition is repeated too.
    postgres: `DELETE FROM ${table} WHERE ${where} AND ctid = ANY (ARRAY(SELECT ctid ${some}))`,
    mysql: `DELETE ${some}`,
    sqlite: `DELETE FROM ${table} WHERE (${columns}) IN (SELECT ${columns} ${some})`,
  }[dialect.name]
  return (yield { text, values: [] }).changed
}
