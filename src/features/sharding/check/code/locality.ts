/**
 * Decides whether a statement in the code of a sharded table touches only rows with the shard key of the row that runs it. That
 * holds if equalities tie each table to that row: by the shard key, or by a foreign key, whose rows a resharding checks.
 *
 * Ties form chains, as in `items.order_id = orders.id AND orders.user_id = NEW.user_id`. A chain is as sure as its weakest
 * tie, and a table as sure as its best chain. Each `part` of a composite shard key needs a chain of its own.
 */
import { fold, type PlacedTable } from '../finding.ts'
import type { Operand, Scope, Source } from './statements.ts'
import { type Item, isGroup, nameOf, wordOf, wordSet } from './tokens.ts'
import type { SchemaGraph, TableUse } from './walk.ts'

/** `likely`: the tie looks like a foreign key that the schema does not declare. */
export const locality = { unrelated: 0, likely: 1, proven: 2 } as const

export interface LocalityContext {
  readonly graph: SchemaGraph
  /** The table of the row that runs the code. */
  readonly owner: PlacedTable
  /** Whether a column without a table is one of that row, as in a policy. */
  readonly isExpression: boolean
  primaryKeyOf(table: PlacedTable): readonly string[]
}

/** Without a `source`, a column of the row that runs the code. */
interface Column {
  readonly table: PlacedTable
  readonly name: string
  readonly source?: Source
}

/** A variable, parameter or setting is taken to come from the row, because its value is not followed. */
type Value = Column | 'variable'

/** For each name in an expression, what it can mean: a name without a table can fit several. */
type Meanings = Value[][]

/** A column that an equality sets against an expression. */
interface Tie {
  readonly column: Column
  readonly values: Meanings
  readonly isOptional: boolean
}

const keywords = wordSet(
  'is not distinct from in any array null true false case when then else end',
)

/** The names in an expression, without those of functions and types. An empty name stands for a setting. */
function namesIn(items: readonly Item[]): (readonly string[])[] {
  const end = items.findIndex((item) => ['as', 'collate'].includes(wordOf(item)))
  let isType = false
  return items.slice(0, end < 0 ? undefined : end).flatMap((item, at) => {
    const path = nameOf(item)
    isType = wordOf(item) === '::' || (isType && path !== undefined)
    if (isGroup(item)) return item.some((one) => wordOf(one) === 'from') ? [] : namesIn(item)
    if (path === undefined || isType || keywords.has(wordOf(item))) return []
    const next = items[at + 1]
    if (!isGroup(next)) return [path]
    return next.length === 0 || wordOf(item) === 'current_setting' ? [['']] : []
  })
}

/** Only a side with a single name is a column. */
function tiesOf(side: Meanings, values: Meanings, isOptional: boolean): Tie[] {
  if (side.length !== 1) return []
  const columns = side.flat().filter((value) => value !== 'variable')
  return columns.map((column) => ({ column, values, isOptional }))
}

/** @param uses those of one statement. @returns the `locality` of each. */
export function judgeLocality(context: LocalityContext, uses: readonly TableUse[]): number[] {
  const { graph, owner } = context
  const columnsOf = ({ physical }: PlacedTable): string[] =>
    graph.columnsOf(physical).map(({ name }) => fold(name))

  function resolve(path: readonly string[], scope: Scope | undefined): Value[] {
    const [name = '', qualifier] = path.toReversed()
    for (let level = scope; level !== undefined; level = level.parent) {
      const found = uses.flatMap(({ source, placed: table }) => {
        const isNamed = level.sources.includes(source) && source.action !== 'insert'
        if (!isNamed || !table || (qualifier ?? source.alias) !== source.alias) return []
        return columnsOf(table).includes(name) ? { table, name, source } : []
      })
      if (found.length > 0) return found
    }
    const rowNames = ['new', 'old', ...(context.isExpression ? [fold(owner.physical), ''] : [])]
    const isOfRow = rowNames.includes(qualifier ?? '') && columnsOf(owner).includes(name)
    return [isOfRow ? { table: owner, name } : 'variable']
  }
  const valuesOf = ({ items, scope }: Operand): Meanings =>
    namesIn(items).map((path) => resolve(path, scope))

  const ties = (uses[0]?.statement.equalities ?? []).flatMap(({ sides, isOptional }) => {
    const [left = [], right = []] = sides.map(valuesOf)
    return [...tiesOf(left, right, isOptional), ...tiesOf(right, left, isOptional)]
  })

  const levels = new Map<Source, number>()
  const levelOf = (column: Column, value: Value, part: number): number =>
    Math.min(
      tieStrength(context, column, value, part),
      value !== 'variable' && value.source ? (levels.get(value.source) ?? 0) : locality.proven,
    )
  /** Every name in the expression must fit, as in `COALESCE(NEW.user_id, OLD.user_id)`. A constant never does. */
  const levelOfAll = (column: Column, values: Meanings, part: number): number =>
    values.length === 0
      ? locality.unrelated
      : Math.min(...values.map((any) => Math.max(...any.map((one) => levelOf(column, one, part)))))

  /** The rows that a statement reads or changes are restricted by its best tie. */
  function judgeConditions(source: Source, table: PlacedTable, part: number): number {
    const own = ties.filter(({ column }) => column.source === source && column.table === table)
    const found = own.map(({ column, values, isOptional }) =>
      Math.min(levelOfAll(column, values, part), isOptional ? locality.likely : locality.proven),
    )
    return Math.max(locality.unrelated, ...found)
  }

  /** Every inserted row must fit. One whose key cannot be seen gets the benefit of the doubt. */
  function judgeInserted(source: Source, table: PlacedTable, part: number): number {
    const name = table.key[part] ?? ''
    const at = (source.columns ?? columnsOf(table)).indexOf(name)
    const found = source.rows.map((row) => {
      const cell = row[at]
      const hasStar = row.some(({ items }) => nameOf(items[0])?.at(-1) === '*')
      if (cell === undefined || hasStar) return locality.proven
      return levelOfAll({ table, name, source }, valuesOf(cell), part)
    })
    return Math.min(locality.proven, ...found)
  }

  // Each round can tie one more table to those that are tied already.
  for (let round = 0; round < uses.length; round++) {
    for (const { source, placed: table } of uses) {
      if (table === undefined || table.key.length === 0) continue
      const isInserted = source.action === 'insert' || source.rows.length > 0
      const judgePart = isInserted ? judgeInserted : judgeConditions
      const level = Math.min(...table.key.map((_, part) => judgePart(source, table, part)))
      levels.set(source, Math.max(level, levels.get(source) ?? 0))
    }
  }
  return uses.map(({ source }) => levels.get(source) ?? locality.unrelated)
}

/** How surely `column = value` gives both rows the same value in this part of the shard key. */
function tieStrength(context: LocalityContext, column: Column, value: Value, part: number): number {
  const isKey = ({ table, name }: Column): boolean => table.key[part] === name
  const isId = ({ table, name }: Column): boolean => String(context.primaryKeyOf(table)) === name
  const idOf = ({ table, name }: Column): string => `${table.logical}.${name}`
  const parentsOf = (child: Column): string[] =>
    context.graph
      .parentsOf(child.table)
      .filter(({ columns }) => String(columns) === child.name)
      .map(({ table, parentColumns }) => idOf({ table, name: String(parentColumns) }))
  if (value === 'variable') {
    if (isKey(column)) return locality.proven
    return isId(column) || parentsOf(column).length > 0 ? locality.likely : locality.unrelated
  }
  if (isKey(column) && isKey(value)) return locality.proven
  const rowsOf = (one: Column): string[] => [...parentsOf(one), ...(isId(one) ? [idOf(one)] : [])]
  const isSameRow = rowsOf(column).some((row) => rowsOf(value).includes(row))
  if (
    isSameRow ||
    parentsOf(column).includes(idOf(value)) ||
    parentsOf(value).includes(idOf(column))
  )
    return locality.proven
  if (isKey(column) || isKey(value) || value.table.key.length === 0) return locality.unrelated
  return isId(column) || isId(value) ? locality.likely : locality.unrelated
}
