/**
 * Makes the copies in a database equal to given rows. It writes only the rows that differ, with foreign keys enforced, so each
 * database restricts or cascades for its own sharded rows.
 */

import { ConfigurationError, outcomeOf } from '../../../core/errors/errors.ts'
import { escapeForCondition } from '../database/literals.ts'
import { query, type Shard, type Steps, shardError } from '../database/shard.ts'
import { insertSql } from '../resharding/rows/row-sql.ts'
import { isSameName, readOptionalReferences } from './references.ts'
import { formatShape, hasSameRows, readCopy, type TableCopy } from './rows.ts'

/** A statement, with `parts` as its equivalent of one statement per row. */
interface Change {
  readonly text: string
  readonly parts?: readonly string[]
}

const rowsPerInsert = 100
const insertLengthMax = 500_000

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

interface Rejection {
  readonly changes: readonly Change[]
  readonly failure: unknown
}

/** A change that a constraint rejects may need a later one first, so it is put off while others succeed. */
function* applyInAnyOrder(shard: Shard, changes: readonly Change[]): Steps<Rejection | undefined> {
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
    if (!hasAdvanced) return { changes: rejected, failure }
    // Rows that refer to each other in a chain then need two rounds, and not one for each.
    pending = rejected.reverse()
  }
  return undefined
}

/** New rows that refer to each other in a cycle are inserted without their optional references, and then updated. */
function* insertCycles(
  shard: Shard,
  copies: readonly TableCopy[],
  { changes, failure }: Rejection,
): Steps<void> {
  const remaining = new Set(changes.map(({ text }) => text))
  const optional = yield* readOptionalReferences(
    shard,
    copies.map(({ table }) => table),
  )
  const inserts: Change[] = []
  const updates: Change[] = []
  for (const copy of copies) {
    const { fields, primaryKey } = copy
    const target = { table: shard.dialect.quote(copy.table), fields }
    const isOptional = fields.map(
      ({ name }) =>
        !primaryKey.includes(name) &&
        optional.some(({ table, column }) => table === copy.table && isSameName(column, name)),
    )
    const rows = new Map<string, readonly string[]>()
    for (const [id, row] of copy.rows) {
      if (!remaining.delete(insertSql(shard.dialect, target, [row.join()]))) continue
      const detached = row.map((value, at) => (isOptional[at] ? 'NULL' : value))
      rows.set(id, detached)
      inserts.push({ text: insertSql(shard.dialect, target, [detached.join()]) })
    }
    updates.push(...diffRows(shard, { ...copy, rows }, copy).updates)
  }
  if (updates.length === 0 || (yield* applyInAnyOrder(shard, inserts))) throw failure
  const rejection = yield* applyInAnyOrder(shard, [
    ...updates,
    ...changes.filter(({ text }) => remaining.has(text)),
  ])
  if (rejection) throw rejection.failure
}

/**
 * @param inspect gets each table before it is written, and returns the rows that it is to have.
 * @throws {ConfigurationError} the tables differ in their columns, or a trigger changes what is written.
 */
export function* writeCopies(
  shard: Shard,
  copies: readonly TableCopy[],
  inspect?: (present: TableCopy, wanted: TableCopy) => Steps<TableCopy>,
): Steps<void> {
  const changed: ({ wanted: TableCopy } & ReturnType<typeof diffRows>)[] = []
  for (const wanted of copies) {
    const present = yield* readCopy(shard, wanted.table)
    if (formatShape(present) !== formatShape(wanted)) {
      throw new ConfigurationError(
        `the broadcast table ${wanted.table} in "${shard.name}" is ${formatShape(present)}; expected ${formatShape(wanted)}`,
      )
    }
    const chosen = inspect ? yield* inspect(present, wanted) : wanted
    changed.push({ wanted: chosen, ...diffRows(shard, present, chosen) })
  }
  // Deletions come last, so that they do not cascade to rows that are about to refer to something else.
  const changes = (['inserts', 'updates', 'deletes'] as const).flatMap((kind) =>
    changed.flatMap((table) => table[kind]),
  )
  if (changes.length === 0) return
  const rejection = yield* applyInAnyOrder(shard, changes)
  if (rejection) yield* insertCycles(shard, copies, rejection)
  for (const { wanted } of changed) {
    if (hasSameRows(wanted, yield* readCopy(shard, wanted.table))) continue
    throw new ConfigurationError(
      `"${shard.name}" changes rows that are copied to the broadcast table ${wanted.table}, as a trigger would; drop that trigger, and set the value in the work`,
    )
  }
}
