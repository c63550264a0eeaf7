/**
 * Follows stored code through the functions that it calls, the views that it reads, and the triggers of the other tables that it
 * writes, and lists everything that it reaches.
 *
 * For example, a trigger on `orders` calls `audit()`, which inserts into `history` from the view `totals`. The trigger's
 * `Reach` has `history`, the tables behind `totals`, and all that the triggers of `history` reach.
 *
 * A table is "placed" if it is sharded or broadcast. The walk stops at such a table, because its code is checked as a start of
 * its own. An object is "visible" if its name finds it without a schema.
 */

import type { Definition } from '../../definition.ts'
import type { Code, Path, Relation, SchemaObjects, TableColumn } from '../catalog/objects.ts'
import { fold, type PlacedTable, placedTables } from '../finding.ts'
import { type Body, readBody } from './body.ts'
import type { CodeStatement, Source } from './statements.ts'

/** What a name stands for. */
export interface Target {
  /** With its schema, unless the name alone finds it. */
  readonly label: string
  /** Absent if the account sees nothing of that name. */
  readonly relation?: Relation | undefined
  readonly placed?: PlacedTable | undefined
}

export interface TableUse extends Target {
  readonly source: Source
  readonly statement: CodeStatement
}

export interface Reach {
  /** A view is replaced by its tables. */
  readonly tables: TableUse[]
  readonly sequences: Target[]
  readonly bodies: Map<Code, Body>
  /** Routines that it calls, and that the account does not see. */
  readonly unknown: string[]
}

export interface Parent {
  readonly table: PlacedTable
  readonly columns: readonly string[]
  readonly parentColumns: readonly string[]
}

export interface SchemaGraph {
  readonly objects: SchemaObjects
  /** The code that belongs to tables and materialized views, each with its owner. */
  readonly attached: readonly (readonly [Code, Target])[]
  resolve(path: Path): Target
  columnsOf(table: string): readonly TableColumn[]
  /** Its foreign keys to sharded tables, with their columns in lower case. */
  parentsOf(table: PlacedTable): readonly Parent[]
  reach(start: Code): Reach
}

const builtIn = /^(pg_|sqlite_|holdfast_|dual$)/
const systemSchemas = /^(pg_\w+|information_schema|performance_schema|mysql|sys)$/

const isSystem = (path: Path): boolean =>
  builtIn.test(fold(path.at(-1) ?? '')) || systemSchemas.test(path.at(-2) ?? '')

const indexByName = <Item>(items: readonly Item[], nameOf: (item: Item) => string) =>
  Map.groupBy(items, (item) => fold(nameOf(item)))

/** Without a schema, a name is looked up in `searchPath` and then among the visible objects. */
function lookUp<Named extends { schema: string; isVisible?: boolean }>(
  index: ReadonlyMap<string, Named[]>,
  path: Path,
  searchPath: readonly string[],
): Named[] {
  const all = index.get(fold(path.at(-1) ?? '')) ?? []
  for (const wanted of path.length > 1 ? path.slice(-2, -1) : searchPath) {
    const found = all.filter(({ schema }) => fold(schema) === fold(wanted))
    if (found.length > 0) return found
  }
  return path.length > 1 ? [] : all.filter(({ isVisible }) => isVisible)
}

export function schemaGraph(objects: SchemaObjects, definition: Definition): SchemaGraph {
  const placed = placedTables(definition)
  const relations = indexByName(objects.relations, ({ name }) => name)
  const isFunction = ({ kind }: Code): boolean => kind === 'function'
  const functions = indexByName(objects.code.filter(isFunction), ({ name }) => name)
  const owned = indexByName(objects.code, ({ schema, table }) => `${schema}.${table}`)
  const codeOf = ({ schema, name }: Relation): Code[] => owned.get(fold(`${schema}.${name}`)) ?? []
  const bodies = new Map<Code, Body>()

  function resolve(path: Path, searchPath: readonly string[] = []): Target {
    const found = lookUp(relations, path, searchPath)
    const relation = found.find(({ name }) => name === path.at(-1)) ?? found[0]
    if (relation === undefined) return { label: path.join('.'), placed: placed.get(path.join('.')) }
    const { schema, name, isVisible, partitionOf } = relation
    const label = isVisible ? name : `${schema}.${name}`
    return { label, relation, placed: placed.get(fold(partitionOf ?? label)) }
  }

  function reach(start: Code): Reach {
    const found: Reach = { tables: [], sequences: [], bodies: new Map(), unknown: [] }
    const startsHidden = !resolve([start.schema, start.table ?? '']).relation?.isVisible

    /**
     * Adds what one piece of code uses. A routine or trigger is visited once. A view is visited for each use, because its
     * tables count as used by the outer statement, under that statement's conditions.
     * @param outer the use of the view whose definition this is.
     * @param views the code on the path to this view, which ends a cycle.
     */
    function visit(code: Code, outer?: TableUse, views: readonly Code[] = []): void {
      if (outer ? views.includes(code) : found.bodies.has(code)) return
      const body = bodies.get(code) ?? readBody(code.language ? '' : (code.body ?? ''), dialect)
      bodies.set(code, body)
      found.bodies.set(code, body)
      // An application that uses a table outside our search path has another search path, presumably with that table's schema.
      const searchPath = code.searchPath ?? (startsHidden ? [start.schema] : [])
      // Common table expressions, temporary tables and transition tables hide real tables of the same name.
      const isLocal = (path: Path): boolean =>
        path.length === 1 &&
        [...body.locals, ...(start.locals ?? [])].some((name) => name && fold(name) === path[0])
      // The dependencies that Postgres has recorded count as reads without conditions.
      const recorded = (code.reads ?? []).map((path): CodeStatement => {
        return { sources: [{ path, alias: '', action: 'read', rows: [] }], equalities: [] }
      })
      for (const statement of [...body.statements, ...recorded]) {
        for (const source of statement.sources) {
          const target = resolve(source.path, searchPath)
          if (isLocal(source.path) || (!target.placed && isSystem(source.path))) continue
          const use = { source: outer?.source ?? source, statement: outer?.statement ?? statement }
          addUse({ ...target, ...use }, [...views, code])
        }
      }
      found.sequences.push(...body.sequences.map((path) => resolve(path, searchPath)))
      for (const path of [...body.calls, ...(code.calls ?? [])]) {
        const called = lookUp(functions, path, searchPath)
        for (const routine of called) visit(routine)
        // MySQL hides routines from an account without a privilege on them. No built-in function has a schema.
        const isRoutine = dialect === 'mysql' && (path.length > 1 || body.procedures.includes(path))
        if (isRoutine && called.length === 0 && !isSystem(path)) found.unknown.push(path.join('.'))
      }
    }

    /**
     * Records the use. Follows a view into its definition, and a write to a table that is not placed into the code of that
     * table.
     */
    function addUse(use: TableUse, views: readonly Code[]): void {
      const { relation, source } = use
      if (relation?.kind === 'sequence') found.sequences.push(use)
      else if (use.placed || relation?.kind !== 'view') found.tables.push(use)
      if (use.placed || relation === undefined) return
      for (const code of codeOf(relation)) {
        if (code.kind !== 'view') {
          if (source.action !== 'read') visit(code)
        } else if (relation.kind === 'view') visit(code, use, views)
      }
    }

    visit(start)
    return found
  }

  const { dialect } = objects
  const attached = objects.code.flatMap((code) => {
    if (isFunction(code) || /^holdfast_/i.test(code.name)) return []
    const owner = resolve([code.schema, code.table ?? ''])
    return code.kind === 'view' && owner.relation?.kind === 'view' ? [] : [[code, owner] as const]
  })
  const columns = indexByName(objects.columns, ({ table }) => table)
  const references = indexByName(
    objects.references,
    ({ child }) => resolve(child).placed?.physical ?? '',
  )
  return {
    objects,
    attached,
    resolve,
    reach,
    columnsOf: (table) => columns.get(fold(table)) ?? [],
    parentsOf: ({ physical }) =>
      (references.get(fold(physical)) ?? []).flatMap(({ parent, columns, parentColumns }) => {
        const table = resolve(parent).placed
        if (table === undefined || table.key.length === 0) return []
        return { table, columns: columns.map(fold), parentColumns: parentColumns.map(fold) }
      }),
  }
}
