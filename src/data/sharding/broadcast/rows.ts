/**
 * Reads the rows of broadcast tables, and makes a copy equal to them. It writes only the rows that differ, with foreign keys
 * enforced, so each database restricts or cascades for its own sharded rows.
 */

import { ConfigurationError, LimitExceededError, outcomeOf } from '../../../errors.ts'
import { textOf } from '../../../primitives/join/runner.ts'
import { escapeForCondition, insertSql, tupleSql } from '../../resharding/rows/row-sql.ts'
import { query } from '../../resharding/schema/engine.ts'
import { engines } from '../../resharding/schema/schema.ts'
import { type Column, readCatalog, readPrimaryKey } from '../catalog.ts'
import type { Statement } from '../dialects.ts'
import { type Shard, type Steps, shardError } from '../shard.ts'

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

/** A statement, with `parts` as its equivalent of one statement per row. */
interface Change {
  readonly text: string
  readonly parts?: readonly string[]
}

const rowsPerInsert = 100
const insertLengthMax = 500_000

/** @throws {ConfigurationError} */
export function* readShape(shard: Shard, table: string): Steps<Omit<TableCopy, 'rows'>> {
  const catalog = yield* readCatalog(shard, new Map([[table, []]]))
  const columns = [...(catalog.get(table) ?? [])].sort((one, other) =>
    one.name < other.name ? -1 : 1,
  )
  const fields = columns.filter(({ isGenerated }) => !isGenerated)
  const primaryKey = yield* readPrimaryKey(shard, table)
  const isKey = ({ name }: Column): boolean => primaryKey.includes(name)
  const generatedKeys = columns.filter((column) => column.isGenerated && isKey(column))
  if (fields.some(isKey)) return { table, fields, primaryKey, generatedKeys }
  throw new ConfigurationError(
    `the broadcast table ${table} in "${shard.name}" has no primary key; add one`,
  )
}

export const formatShape = ({ fields, primaryKey }: Omit<TableCopy, 'rows'>): string =>
  `(${fields.map(({ name, type }) => `${name} ${type}`).join(', ')}, PRIMARY KEY (${primaryKey}))`

export interface ReadOptions {
  readonly rowsMax?: number | undefined
  /** For a transaction that writes. */
  readonly isLatest?: boolean
}

/** On MySQL a transaction writes the latest rows, but without a lock it reads those of its snapshot, which may predate a broadcast. */
export const selectLatest = ({ dialect }: Shard, text: string): Statement =>
  dialect.name === 'mysql'
    ? { text: `${text} LOCK IN SHARE MODE`, values: [], readsLatest: true }
    : { text, values: [] }

/** @throws {LimitExceededError} */
export function* readCopy(
  shard: Shard,
  table: string,
  { rowsMax, isLatest }: ReadOptions,
): Steps<TableCopy> {
  const { dialect } = shard
  const shape = yield* readShape(shard, table)
  const { fields, primaryKey, generatedKeys } = shape
  const columns = [...fields, ...generatedKeys]
  const literals = columns.map((column, at) => `${tupleSql(dialect, [column])} AS part_${at}`)
  const limit = rowsMax === undefined ? '' : ` LIMIT ${rowsMax + 1}`
  const text = `SELECT ${literals} FROM ${dialect.quote(table)}${limit}`
  const selected = isLatest ? (yield selectLatest(shard, text)).rows : yield* query(text)
  if (rowsMax !== undefined && selected.length > rowsMax) {
    throw new LimitExceededError(
      `the broadcast table ${table} has more than ${rowsMax} rows; shard it, or raise rowsMax`,
    )
  }
  const rows = new Map<string, readonly string[]>()
  for (const row of selected) {
    const parts = columns.map((_, at) => textOf(row[`part_${at}`]))
    const equal = columns.flatMap(({ name }, at) =>
      primaryKey.includes(name)
        ? [`${dialect.quote(name)} ${parts[at] === 'NULL' ? 'IS' : '='} ${parts[at]}`]
        : [],
    )
    rows.set(escapeForCondition(dialect, equal.join(' AND ')), parts.slice(0, fields.length))
  }
  if (rowsMax !== undefined && rows.size < selected.length)
    throw new ConfigurationError(
      `the broadcast table ${table} has several rows with the same NULL in their primary key; give each a key of its own`,
    )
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

function diffRows({ dialect }: Shard, present: TableCopy, wanted: TableCopy) {
  const { fields, primaryKey } = wanted
  const table = dialect.quote(wanted.table)
  const insert = (tuples: readonly string[]) => insertSql(dialect, { table, fields }, tuples)
  const added = [...wanted.rows].flatMap(([id, row]) => (present.rows.has(id) ? [] : [row.join()]))
  const inserts: Change[] = []
  for (let at = 0; at < added.length; at += rowsPerInsert) {
    const tuples = added.slice(at, at + rowsPerInsert)
    const [text, parts] = [insert(tuples), tuples.map((tuple) => insert([tuple]))]
    if (text.length < insertLengthMax) inserts.push({ text, parts })
    else inserts.push(...parts.map((part) => ({ text: part })))
  }
  const updates: Change[] = []
  const deletes: Change[] = []
  for (const [id, before] of present.rows) {
    const after = wanted.rows.get(id)
    if (after === undefined) deletes.push({ text: `DELETE FROM ${table} WHERE ${id}` })
    if (after === undefined || String(after) === String(before)) continue
    // MySQL fills a column with ON UPDATE that the statement does not set.
    const assigned = fields.flatMap(({ name }, at) =>
      after[at] !== before[at] || (dialect.name === 'mysql' && !primaryKey.includes(name))
        ? [`${dialect.quote(name)} = ${escapeForCondition(dialect, after[at] ?? '')}`]
        : [],
    )
    const verb = dialect.name === 'sqlite' ? 'UPDATE OR ABORT' : 'UPDATE'
    updates.push({ text: `${verb} ${table} SET ${assigned} WHERE ${id}` })
  }
  return { inserts, updates, deletes }
}

/** A change that a constraint rejects may need a later one first, so it is put off while others succeed. */
function* applyInAnyOrder(shard: Shard, changes: readonly Change[]): Steps<void> {
  for (let pending = changes; pending.length > 0; ) {
    const rejected: Change[] = []
    let failure: unknown
    let hasAdvanced = false
    for (const { text, parts } of pending) {
      yield* query('SAVEPOINT broadcast_change')
      try {
        yield* query(text)
        hasAdvanced = true
      } catch (error) {
        if (outcomeOf(shardError(shard.name, error)) !== 'invalid') throw error
        yield* query('ROLLBACK TO SAVEPOINT broadcast_change')
        failure ??= error
        hasAdvanced ||= parts !== undefined
        rejected.push(...(parts ?? [text]).map((part) => ({ text: part })))
      }
      yield* query('RELEASE SAVEPOINT broadcast_change')
    }
    if (!hasAdvanced) throw failure
    // Rows that refer to each other in a chain then need two rounds, and not one for each.
    pending = rejected.reverse()
  }
}

/** @throws {ConfigurationError} the tables differ in their columns, or a trigger changes what is written. */
export function* writeCopies(
  shard: Shard,
  copies: readonly TableCopy[],
  inspect?: (present: TableCopy, wanted: TableCopy) => Steps<void>,
): Steps<void> {
  const changed: ({ wanted: TableCopy } & ReturnType<typeof diffRows>)[] = []
  for (const wanted of copies) {
    const present = yield* readCopy(shard, wanted.table, { isLatest: true })
    if (formatShape(present) !== formatShape(wanted)) {
      throw new ConfigurationError(
        `the broadcast table ${wanted.table} in "${shard.name}" is ${formatShape(present)}; expected ${formatShape(wanted)}`,
      )
    }
    if (inspect) yield* inspect(present, wanted)
    changed.push({ wanted, ...diffRows(shard, present, wanted) })
  }
  // Deletions come last, so that they do not cascade to rows that are about to refer to something else.
  const changes = (['inserts', 'updates', 'deletes'] as const).flatMap((kind) =>
    changed.flatMap((table) => table[kind]),
  )
  if (changes.length === 0) return
  yield* applyInAnyOrder(shard, changes)
  for (const wanted of copies) {
    if (hasSameRows(wanted, yield* readCopy(shard, wanted.table, { isLatest: true }))) continue
    throw new ConfigurationError(
      `"${shard.name}" changes rows that are copied to the broadcast table ${wanted.table}, as a trigger would; drop that trigger, and set the value in the work`,
    )
  }
}
