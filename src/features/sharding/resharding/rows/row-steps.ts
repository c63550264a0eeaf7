/**
 * The steps that measure, read, sum up, insert and delete a selection of rows. No step holds more than a page.
 */
import { ConfigurationError } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { textHash } from '../../../services/hashing/half-sip-hash.ts'
import type { Dialect, Row } from '../../database/dialects.ts'
import type { Steps } from '../../database/shard.ts'
import { query, queryEach } from '../schema/engine.ts'
import {
  boundCondition,
  escapeForCondition,
  type Field,
  insertSql,
  joinBalanced,
  type Selection,
  sizeSql,
  tupleSql,
} from './row-sql.ts'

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

export interface Tuple {
  readonly text: string
  /** The literals of the columns that were asked for as its id. */
  readonly id: string
}

export function* readTuples(
  dialect: Dialect,
  { table, fields, where }: Selection,
  id?: readonly Field[],
): Steps<Tuple[]> {
  const rows = yield* query(
    `SELECT ${tupleSql(dialect, fields)} AS tuple, ${id ? tupleSql(dialect, id) : "''"} AS id FROM ${table} WHERE ${where}`,
  )
  return toTuples(table, rows)
}

/** Takes one round trip. */
export function* readTuplesOfEach(
  dialect: Dialect,
  selections: readonly Selection[],
): Steps<Tuple[][]> {
  const selects = selections.map(({ table, fields, where }) => {
    const tuple = tupleSql(dialect, fields)
    // The tables may differ in their character sets.
    return `SELECT ${dialect.name === 'mysql' ? `CONVERT(${tuple} USING ascii)` : tuple} AS tuple, '' AS id FROM ${table} WHERE ${where}`
  })
  return (yield* queryEach(selects)).map((rows, at) => toTuples(selections[at]?.table ?? '', rows))
}

function toTuples(table: string, rows: readonly Row[]): Tuple[] {
  if (rows.some(({ tuple }) => tuple === null))
    throw new ConfigurationError(
      `a row of ${table} is too large to move; raise max_allowed_packet above twice its size`,
    )
  return rows.map((row) => ({ text: textOf(row.tuple), id: textOf(row.id) }))
}

export interface Checksum {
  readonly count: number
  /** The sum of a hash of each row, so that neither order nor chunks matter. */
  readonly sum: bigint
}

export const noRows: Checksum = { count: 0, sum: 0n }
export const isSameChecksum = (one: Checksum = noRows, other: Checksum = noRows): boolean =>
  one.count === other.count && one.sum === other.sum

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

export function* insertTuples(
  dialect: Dialect,
  selection: Selection,
  tuples: readonly Tuple[],
  suffix = '',
): Steps<void> {
  let [batch, length] = [[] as string[], 0]
  for (const [at, { text }] of tuples.entries()) {
    batch.push(text)
    length += text.length
    if (at < tuples.length - 1 && length + (tuples[at + 1]?.text.length ?? 0) < insertLengthMax)
      continue
    yield* query(insertSql(dialect, selection, batch) + suffix)
    ;[batch, length] = [[], 0]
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

/** A walk through a selection, in chunks that are ranges of `cursor`. */
export interface Walk {
  readonly whole: Selection
  readonly cursor: readonly Field[]
  readonly rowsMax: number
  after: readonly string[] | undefined
  /** The row count of the next chunk, which adapts to the size of the rows. */
  rows: number
  isDone: boolean
}

export const startWalk = (
  whole: Selection,
  cursor: readonly Field[],
  rowsMax: number = pageRowsMax,
): Walk => ({
  whole,
  cursor,
  rowsMax,
  after: undefined,
  rows: 1_000,
  isDone: false,
})

/** Advances the walk by at most a page. The last chunk has no upper bound, and may be empty. */
export function* nextChunk(dialect: Dialect, walk: Walk): Steps<Selection> {
  const { whole, cursor, after } = walk
  const columns = cursor.map(({ name }) => dialect.quote(name))
  const rest = after
    ? `${whole.where} AND ${boundCondition(dialect, cursor, after, '>')}`
    : whole.where
  for (;;) {
    const [last] =
      yield* query(`SELECT ${cursor.map((field, at) => `${tupleSql(dialect, [field])} AS part_${at}`)} FROM
      (SELECT ${columns.map((column) => `${column} AS ${column}`)} FROM ${whole.table} WHERE ${rest}
        ORDER BY ${columns} LIMIT 1 OFFSET ${walk.rows - 1}) AS found`)
    const bound =
      last && cursor.map((_, at) => escapeForCondition(dialect, textOf(last[`part_${at}`])))
    const chunk = {
      ...whole,
      where: bound ? `${rest} AND ${boundCondition(dialect, cursor, bound, '<=')}` : rest,
    }
    const [filled, rows] = [yield* measure(dialect, [chunk], walk.rowsMax), walk.rows]
    walk.rows = Math.max(1, Math.min(4 * rows, Math.floor((0.8 * rows) / filled)))
    if (filled > 1 && rows > 1) continue
    walk.after = bound
    walk.isDone = bound === undefined
    return chunk
  }
}
