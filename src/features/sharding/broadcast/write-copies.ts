/**
 * Makes the copies in a database equal to given rows. It writes only the rows that differ, with foreign keys enforced, so each
 * database restricts or cascades for its own sharded rows.
 */

import { ConfigurationError, outcomeOf } from '../../../core/errors/errors.ts'
import { query, type Shard, type Steps, shardError } from '../database/shard.ts'
import { insertSql } from '../resharding/rows/row-sql.ts'
import { pagesOf } from '../sql/list.ts'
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
  for (const tuples of pagesOf(added, rowsPerInsert)) {
    const text = insert(tuples)
    const parts = tuples.map((tuple) => insert([tuple]))
    if (text.length < insertLengthMax) inserts.push({ text, parts })
    else inserts.push(...parts.map((part) => ({ text: part })))
  }
  const updates: Change[] = []
  const deletes: Change[] = []
  for (const [id, before] of present.rows) {
    const after = wanted.rows.get(id)
    if (after === undefined) {
      deletes.push({ text: `DELETE FROM ${table} WHERE ${id}` })
      continue
    }
    if (String(after) === String(before)) continue
    const assigned = fields.flatMap(({ name }, at) => {
      // MySQL fills a column with ON UPDATE that the statement does not set.
      const isAlwaysSet = dialect.name === 'mysql' && !primaryKey.includes(name)
      if (after[at] === before[at] && !isAlwaysSet) return []
      return `${dialect.quote(name)} = ${after[at] ?? ''}`
    })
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
  let pending = changes
  while (pending.length > 0) {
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
        // To split a statement is progress too.
        if (parts !== undefined) hasAdvanced = true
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
      const insert = insertSql(shard.dialect, target, [row.join()])
      if (!remaining.has(insert)) continue
      remaining.delete(insert)
      const detached = row.map((value, at) => (isOptional[at] ? 'NULL' : value))
      rows.set(id, detached)
      inserts.push({ text: insertSql(shard.dialect, target, [detached.join()]) })
    }
    updates.push(...diffRows(shard, { ...copy, rows }, copy).updates)
  }
  if (updates.length === 0) throw failure
  const rejectedInserts = yield* applyInAnyOrder(shard, inserts)
  if (rejectedInserts) throw failure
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
    const written = yield* readCopy(shard, wanted.table)
    if (hasSameRows(wanted, written)) continue
    throw new ConfigurationError(
      `"${shard.name}" changes rows that are copied to the broadcast table ${wanted.table}, as a trigger would; drop that trigger, and set the value in the work`,
    )
  }
}
