/**
 * Finds the `Rewrites` of a broadcast that has to be copied as a snapshot: from its events if it has any, and else from its
 * SQL.
 *
 * A snapshot has only the final rows. These changes cascade differently in the source than a copy of those rows would:
 *
 *     rekeyed    UPDATE plans SET id = 9 WHERE id = 1        looks like a deletion and an insertion
 *     shifted    UPDATE plans SET id = id + 1                looks like updates of other columns, as rows take each other's keys
 *     refilled   DELETE FROM plans; INSERT INTO plans …      may look like no change, although the deletion has cascaded
 *
 * `requireSafeCopy` refuses such a snapshot where sharded rows refer to the table. So a table that is listed needlessly can
 * cause a refusal, and one that is missed can leave rows with the wrong parent, or delete them.
 *
 * Events show each changed key. The SQL is only searched with patterns, after `codeOf` has put it in lower case and removed its
 * strings, comments and quotes. The patterns do not see what triggers and routines do.
 */
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { codeOf, nameInCode } from '../guard/direct-writes.ts'
import { type Action, type Change, changesOf, type Image } from './recording/events.ts'
import type { Reference } from './references.ts'
import type { Shape, TableCopy } from './rows.ts'
import { diffCopies, type Rewrites, rowDigest } from './snapshot.ts'

export function rewritesOfActions(shapes: readonly Shape[], actions: readonly Action[]): Rewrites {
  const rekeyed = new Set<string>()
  const shifted = new Set<string>()
  const refilled = new Set<string>()
  /** For each key that a row has given up, the set that its table joins if a later row takes that key. */
  const freed = new Map<string, Set<string>>()
  for (const action of actions) {
    for (const { table, verb, before, after } of [...action.replaced, ...changesOf(action)]) {
      const { primaryKey = [] } = shapes.find((shape) => shape.table === table) ?? {}
      const keyOf = (image: Image | undefined): string =>
        `${table} ${primaryKey.map((name) => image?.values.get(name))}`
      if (keyOf(before) === keyOf(after)) continue
      if (verb === 'UPDATE') rekeyed.add(table)
      if (after) freed.get(keyOf(after))?.add(table)
      if (before) freed.set(keyOf(before), verb === 'UPDATE' ? shifted : refilled)
    }
  }
  return { rekeyed: [...rekeyed], shifted: [...shifted], refilled: [...refilled] }
}

const deletion = /\bdelete\b|\breplace (?:\w+ )?into\b|\bor replace\b/

/** Returns the expressions that updates of the table assign to these columns. An expression ends at its first comma. */
function findAssignments(code: string, table: string, columns: readonly string[]): string[] {
  const updates = new RegExp(
    String.raw`\bupdate\b[^;]*?\b${nameInCode(table)}\b[^;]*?\bset\b([^;]*?)(?:\bwhere\b|;|$)`,
    'g',
  )
  const names = columns.map(nameInCode).join('|')
  const assignments = new RegExp(String.raw`\b(?:${names})\b(?: ?|[\w ,]*\) ?)=([^,]*)`, 'g')
  return [...code.matchAll(updates)]
    .flatMap(([, list = '']) => [...list.matchAll(assignments)])
    .map(([, value = '']) => value)
}

function rewritesOfSql(
  dialect: SqlDialect,
  shapes: readonly Shape[],
  statements: readonly string[],
): Rewrites {
  const code = statements.map((text) => codeOf(text, dialect)).join(';')
  const rekeyed: string[] = []
  const shifted: string[] = []
  const refilled: string[] = []
  for (const { table, primaryKey } of shapes) {
    const name = String.raw`${nameInCode(table)}\b`
    const into = String.raw`into (?:\w+ ?\. ?)?${name}`
    /** Whether an insert into the table follows the first statement with this verb that names the table. */
    function isInsertedAfter(verb: string): boolean {
      const start = code.search(new RegExp(String.raw`\b${verb}\b[^;]*\b${name}`))
      return start >= 0 && new RegExp(into).test(code.slice(start))
    }
    const values = findAssignments(code, table, primaryKey)
    // A single assignment of a literal or parameter moves at most one row, so no row can take a key that another has given up.
    const isConstant = values.length === 1 && /^[\s\d$?.-]*$/.test(values.join())
    if (values.length > 0) rekeyed.push(table)
    if (values.length > 0 && (!isConstant || isInsertedAfter('update'))) shifted.push(table)
    if (new RegExp(String.raw`\breplace (?:\w+ )?${into}`).test(code) || isInsertedAfter('delete'))
      refilled.push(table)
  }
  return { rekeyed, shifted, refilled }
}

export interface Comparison {
  readonly rewrites: Rewrites
  /** The `rowDigest` of each row that the source is known to have updated or deleted. A copy may cascade for these. */
  readonly written: readonly string[]
  /** For `requireKeptKeys`. In a rekeyed table, an added row counts as an update, because it may be an old row with a new key. */
  readonly changes: readonly Change[]
}

/** Describes what these statements have done to the tables of the source. @param before may lack tables. */
export function compareTables(
  dialect: SqlDialect,
  statements: readonly string[],
  before: readonly TableCopy[],
  after: readonly TableCopy[],
): Comparison {
  const rewrites = rewritesOfSql(dialect, after, statements)
  const hasDeleted = statements.some((text) => deletion.test(codeOf(text, dialect)))
  const written: string[] = []
  const changes: Change[] = []
  for (const copy of after) {
    const own = [...diffCopies(before.find(({ table }) => table === copy.table) ?? copy, copy)]
    // A missing row counts as deleted only if the SQL deletes, or no row was added. Otherwise it may only have a new key.
    const areGone = hasDeleted || own.every(([, { verb }]) => verb !== 'INSERT')
    const isRekeyed = rewrites.rekeyed.includes(copy.table)
    for (const [id, change] of own) {
      const { verb } = change
      if (verb === 'UPDATE' || (verb === 'DELETE' && areGone))
        written.push(rowDigest(copy.table, id))
      changes.push(verb === 'INSERT' && isRekeyed ? { ...change, verb: 'UPDATE' } : change)
    }
  }
  return { rewrites, written, changes }
}

/** Judges by the SQL alone whether the statements may have fired the action of one of these foreign keys. */
export function mayCascade(
  dialect: SqlDialect,
  references: readonly Reference[],
  statements: readonly string[],
): boolean {
  const code = statements.map((text) => codeOf(text, dialect)).join(';')
  return references.some(
    ({ parent, parentColumns, onDelete, onUpdate }) =>
      (onDelete && deletion.test(code)) ||
      (onUpdate && findAssignments(code, parent, parentColumns).length > 0),
  )
}
