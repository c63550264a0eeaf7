/** Finds the `Rewrites` of a broadcast that has to be copied as a snapshot: from its events if it has any, and else from its SQL. */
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
  /** The keys that rows have given up, and the list of the table if another row takes one. */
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
    function isInsertedAfter(verb: string): boolean {
      const start = code.search(new RegExp(String.raw`\b${verb}\b[^;]*\b${name}`))
      return start >= 0 && new RegExp(into).test(code.slice(start))
    }
    const values = findAssignments(code, table, primaryKey)
    // One constant cannot be the former key of another row that has moved.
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
  /** As in `Snapshot`. */
  readonly written: readonly string[]
  /** For `requireKeptKeys`. */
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
    // Among rows that are added, one that is missing may only have a new key.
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
