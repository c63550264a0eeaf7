/** Reads the rows of broadcast tables. */

import { ConfigurationError, LimitExceededError } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { type Column, findColumns, readCatalog, readPrimaryKey } from '../database/catalog.ts'
import type { Statement } from '../database/dialects.ts'
import { tupleSql } from '../database/literals.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import { engines } from '../resharding/schema/schema.ts'

export interface TableCopy {
  readonly table: string
  /** The stored columns, in alphabetical order. */
  readonly fields: readonly Column[]
  readonly primaryKey: readonly string[]
  /** The generated columns of the primary key. They select a row, but are not written. */
  readonly generatedKeys: readonly Column[]
  /** The SQL literals of each row, by the condition that selects it. */
  readonly rows: ReadonlyMap<string, readonly string[]>
}

export type Shape = Omit<TableCopy, 'rows'>

/** Returns `undefined` if the table does not exist, or has no primary key. */
export function* findShape(shard: Shard, table: string): Steps<Shape | undefined> {
  const columns = (yield* findColumns(shard, table)).sort((one, other) =>
    one.name < other.name ? -1 : 1,
  )
  const fields = columns.filter(({ isGenerated }) => !isGenerated)
  const primaryKey = yield* readPrimaryKey(shard, table)
  const isKey = ({ name }: Column): boolean => primaryKey.includes(name)
  const generatedKeys = columns.filter((column) => column.isGenerated && isKey(column))
  return fields.some(isKey) ? { table, fields, primaryKey, generatedKeys } : undefined
}

/** @throws {ConfigurationError} */
export function* readShape(shard: Shard, table: string): Steps<Shape> {
  const shape = yield* findShape(shard, table)
  if (shape) return shape
  yield* readCatalog(shard, new Map([[table, []]]))
  throw new ConfigurationError(
    `the broadcast table ${table} in "${shard.name}" has no primary key; add one`,
  )
}

export const tooManyRowsError = (table: string, rowsMax: number): Error =>
  new LimitExceededError(
    `the broadcast table ${table} has more than ${rowsMax} rows; shard it, or raise rowsMax`,
  )

export const nullKeysError = (table: string): Error =>
  new ConfigurationError(
    `the broadcast table ${table} has several rows with the same NULL in their primary key; give each a key of its own`,
  )

export const formatShape = ({ fields, primaryKey }: Shape): string =>
  `(${fields.map(({ name, type }) => `${name} ${type}`).join(', ')}, PRIMARY KEY (${primaryKey}))`

export interface ReadOptions {
  readonly rowsMax?: number | undefined
}

/**
 * On MySQL a transaction writes the latest rows, but without a lock it reads those of its snapshot. The lock can deadlock with the
 * application's transactions, so it is taken only for an old snapshot.
 */
export const selectLatest = ({ dialect, hasOldSnapshot }: Shard, text: string): Statement =>
  dialect.name === 'mysql' && hasOldSnapshot
    ? { text: `${text} LOCK IN SHARE MODE`, values: [], readsLatest: true }
    : { text, values: [] }

/** @throws {LimitExceededError} */
export function* readCopy(
  shard: Shard,
  table: string,
  { rowsMax }: ReadOptions = {},
): Steps<TableCopy> {
  const { dialect } = shard
  const shape = yield* readShape(shard, table)
  const { fields, primaryKey, generatedKeys } = shape
  const columns = [...fields, ...generatedKeys]
  const literals = columns.map((column, at) => `${tupleSql(dialect, [column])} AS part_${at}`)
  const limit = rowsMax === undefined ? '' : ` LIMIT ${rowsMax + 1}`
  const text = `SELECT ${literals} FROM ${dialect.quote(table)}${limit}`
  const selected = shard.hasOldSnapshot
    ? (yield selectLatest(shard, text)).rows
    : yield* query(text)
  if (rowsMax !== undefined && selected.length > rowsMax) throw tooManyRowsError(table, rowsMax)
  const rows = new Map<string, readonly string[]>()
  for (const row of selected) {
    const parts = columns.map((_, at) => textOf(row[`part_${at}`]))
    const equal = columns.flatMap(({ name }, at) =>
      primaryKey.includes(name)
        ? [`${dialect.quote(name)} ${parts[at] === 'NULL' ? 'IS' : '='} ${parts[at]}`]
        : [],
    )
    rows.set(equal.join(' AND '), parts.slice(0, fields.length))
  }
  if (rowsMax !== undefined && rows.size < selected.length) throw nullKeysError(table)
  return { ...shape, rows }
}

export const hasSameRows = (one: TableCopy, other: TableCopy): boolean =>
  one.rows.size === other.rows.size &&
  [...one.rows].every(([id, parts]) => String(parts) === String(other.rows.get(id)))

/** Runs the steps with one text form for each value, and with foreign keys enforced. */
export function withSettings<Result>({ dialect }: Shard, steps: Steps<Result>): Steps<Result> {
  function* enforced(): Steps<Result> {
    if (dialect.name === 'mysql') yield* query('SET foreign_key_checks = @holdfast_checks')
    return yield* steps
  }
  return engines[dialect.name].reading(enforced())
}
