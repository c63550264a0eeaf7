/**
 * A union of physical tables has no primary key, cannot be locked, and on MySQL has no enums. These edits make up for that.
 *
 *     SELECT id, status FROM orders GROUP BY id    → … GROUP BY id, orders.status
 *     SELECT * FROM orders FOR UPDATE              → each branch of the union has its own FOR UPDATE
 */

import type { QueryColumn } from '../query/logical-catalog.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type {
  ColumnReference,
  Edit,
  Expression,
  Query,
  Select,
  TableReference,
} from '../sql/syntax/tree.ts'
import { childrenOf, descendants, joinedItems, type SyntaxNode } from '../sql/syntax/walk.ts'
import { baseOf } from './analysis/model.ts'
import { isAggregate, outputMeant, projectionOf } from './analysis/shape.ts'
import type { Plan } from './plan.ts'
import { isSameLetters, literalSql, type Schema } from './schema.ts'

type Unions = ReadonlySet<TableReference>

export const aliasOf = ({ alias, name }: TableReference): string => (alias ?? name).name

const itemsOf = (query: Query) =>
  (query.kind === 'select' && query.from?.items.flatMap(joinedItems)) || []

/** A union matches columns by position, in which tables that were altered one by one can differ. So it names them. */
export function unionColumns({ schema, columns: named }: Plan, table: string): QueryColumn[] {
  const { catalog, fold } = schema
  const keys = [
    ...schema.shardKey(table),
    ...schema.tableKey(table),
    ...(catalog.primaryKeys.get(table) ?? []).map(fold),
  ]
  const columns = catalog.tables.get(table) ?? []
  if (named) return columns.filter(({ name }) => named.has(fold(name)) || keys.includes(fold(name)))
  const changing = catalog.renamed.get(table)
  if (changing === undefined)
    return columns.filter(({ name }) => !catalog.invisible.has(`${table}.${name}`))
  throw unsupportedSql(
    `The physical tables of ${table} differ in the columns ${changing.join(', ')}`,
    'Finish the migration, or list the columns in place of *',
  )
}

const widenedTypes = /^(float|(tiny|small|medium)?int|year|bit)\b/

/** Over a derived table that MySQL merges into its query, `min` and `max` turn a FLOAT into a DOUBLE, and an INT into a BIGINT. */
export function widensExtremes(plan: Plan, table: string): boolean {
  const { isPostgres, fold } = plan.schema
  if (isPostgres || plan.locking.length > 0) return false
  const names = descendants(plan.statement.tree)
    .filter((node) => node.kind === 'call' && ['min', 'max'].includes(node.name))
    .flatMap(descendants)
    .flatMap((node) => (node.kind === 'column' ? fold(node.path.at(-1)?.name ?? '') : []))
  return unionColumns(plan, table).some(
    ({ name, type }) => widenedTypes.test(type) && names.includes(fold(name)),
  )
}

const lockForm =
  /^(for\s+(?:no\s+key\s+|key\s+)?(?:update|share)|lock\s+in\s+share\s+mode)(?:\s+of\s+((?:["`]?[\w$>-]+["`]?\s*,\s*)*["`]?[\w$>-]+["`]?))?$/i

/** Moves locking clauses into the branches of the unions, or drops them all. */
export function moveLocks(
  { locking, statement, schema }: Plan,
  unions: Unions,
  isDropped: boolean,
): { locks: Map<TableReference, string>; edits: Edit[] } {
  const locks = new Map<TableReference, string>()
  const edits: Edit[] = []
  for (const query of locking) {
    const { start, end } = query.locking ?? query
    const items = itemsOf(query)
    if (isDropped) {
      edits.push({ start, end, text: '' })
      continue
    }
    if (!items.some((item) => item.kind === 'table' && unions.has(item))) continue
    const clause = statement.text.slice(start, end)
    const [, lock, list] = lockForm.exec(clause) ?? []
    // The branches can lock more rows than the query returns, which would change what SKIP LOCKED and NOWAIT give.
    if (lock === undefined)
      throw unsupportedSql(
        `${clause} cannot span several physical tables`,
        'Select the table key first, and then lock the row by it',
      )
    /** The tables of `FOR UPDATE OF`. Without them, the clause applies to all. */
    const listed = list?.split(/["`\s,]+/)
    const others: string[] = []
    for (const item of items) {
      const name = item.kind === 'table' ? aliasOf(item) : item.alias?.name
      if (!name) continue
      if (listed && !listed.some((own) => isSameLetters(own, name))) continue
      if (item.kind === 'table' && unions.has(item)) locks.set(item, lock)
      else others.push(schema.quote(name))
    }
    if (schema.isPostgres || list)
      edits.push({ start, end, text: others[0] ? `${lock} OF ${others}` : '' })
  }
  return { locks, edits }
}

/** The columns of a table that a query uses without grouping by them, because it groups by a key. */
function dependentColumns(plan: Plan, select: Select, reference: TableReference): QueryColumn[] {
  const { schema, terms } = plan
  const table = reference.name.name
  const nameOf = (node: Expression) =>
    terms.get(node)?.source?.reference === reference ? terms.get(node)?.name : undefined
  const grouped = select.groups.map(
    ({ expression }) => nameOf(expression) ?? nameOf(outputMeant(schema, select, expression)),
  )
  const key = schema.catalog.primaryKeys.get(table) ?? []
  const groupsByKey = key.length > 0 && key.every((name) => grouped.includes(schema.fold(name)))
  if (!groupsByKey || select.extras.length > 0) return []
  function outsideAggregates(node: SyntaxNode): SyntaxNode[] {
    if (isAggregate(schema, node)) return []
    if (node.kind === 'subquery') return descendants(node)
    return [node, ...childrenOf(node).flatMap(outsideAggregates)]
  }
  const used = projectionOf(select)
    .flatMap(outsideAggregates)
    .map((node) => node.kind === 'column' && nameOf(node))
  const hasStar = select.outputs.some(
    ({ expression: node }) =>
      node.kind === 'star' && (!node.path[0] || plan.qualified.get(node)?.reference === reference),
  )
  return unionColumns(plan, table).filter(
    ({ name }) =>
      (hasStar || used.includes(schema.fold(name))) && !grouped.includes(schema.fold(name)),
  )
}

export function groupingEdits(plan: Plan, unions: Unions): Edit[] {
  const { quote } = plan.schema
  return [...plan.results.keys()].flatMap((query) => {
    const end = query.kind === 'select' && query.groups.at(-1)?.end
    if (!end) return []
    return itemsOf(query).flatMap((item) => {
      if (item.kind !== 'table' || !unions.has(item)) return []
      const dependent = dependentColumns(plan, query, item)
      const incomparable = dependent.find(({ type }) =>
        /^(json|xml|point|polygon)(\[\])?$/.test(type),
      )
      if (incomparable && plan.schema.isPostgres)
        throw unsupportedSql(
          `The ${incomparable.type} column ${incomparable.name} cannot be grouped over several physical tables`,
          'Leave it out, or aggregate in a subquery',
        )
      const added = dependent.map(({ name }) => `, ${quote(aliasOf(item))}.${quote(name)}`)
      return { start: end, end, text: added.join('') }
    })
  })
}

/** The type of a column that comes from a union. */
function typeInUnion({ schema, terms }: Plan, unions: Unions, node: Expression): string {
  const term = terms.get(node)
  if (term === undefined) return ''
  const { source, name } = baseOf(term)
  if (!source || !unions.has(source.reference)) return ''
  const columns = schema.catalog.tables.get(source.table)
  return columns?.find((column) => schema.fold(column.name) === name)?.type ?? ''
}

/** The operands that the node reads as numbers. */
function numericOperands(node: SyntaxNode, values: readonly unknown[]): readonly Expression[] {
  if (node.kind === 'cast') return /^(n?char|binary|json)/.test(node.type) ? [] : [node.operand]
  if (node.kind === 'call' && /^(sum|avg|std|var_|variance|bit_(and|x?or))/.test(node.name))
    return node.arguments.map(({ expression }) => expression)
  const isNumber = (one: Expression): boolean =>
    one.kind === 'parameter'
      ? /number|bigint|boolean/.test(typeof values[one.index])
      : one.kind === 'literal' && /number|boolean/.test(one.type)
  return node.kind === 'operation' && node.operands.some(isNumber) ? node.operands : []
}

/** Whether the node reads its operands as text, where leading zeros matter. */
function readsText(node: SyntaxNode, values: readonly unknown[]): boolean {
  if (node.kind === 'operation')
    return /other|comparison/.test(node.operator) && numericOperands(node, values).length === 0
  if (node.kind === 'call') return !/^(count|sum|avg|min|max)$/.test(node.name)
  return node.kind === 'cast'
}

const enumRefusal = (): Error =>
  unsupportedSql(
    'An ENUM or SET column loses its order and number over several physical tables',
    'Cast it to CHAR, or name the table key',
  )

/** The position of the column's value among the labels of its type. */
function enumPositionSql(schema: Schema, { path }: ColumnReference, type: string): string {
  const [, labels] = /^enum\('((?:[^'\\]|',')*)'\)$/.exec(type) ?? []
  if (labels === undefined) throw enumRefusal()
  const name = path.slice(-2).map((part) => schema.quote(part.name))
  const list = labels.split("','").map((label) => literalSql(schema, label))
  return `FIELD(LOWER(${name.join('.')}), ${list})`
}

/** MySQL sorts an enum by the positions of its labels, but a union turns it into text. */
export function orderEdits(plan: Plan, unions: Unions, values: readonly unknown[]): Edit[] {
  const { schema, statement } = plan
  if (schema.isPostgres) return []
  const typeOf = (node: Expression): string => typeInUnion(plan, unions, node)
  const isPadded = (node: SyntaxNode) => node.kind === 'column' && typeOf(node).endsWith('zerofill')
  const isEnum = (node: Expression) => /^(enum|set)\(/.test(typeOf(node))
  const edits: Edit[] = []
  for (const node of descendants(statement.tree)) {
    if (node.kind === 'call' && node.window?.some(isEnum)) throw enumRefusal()
    if (readsText(node, values) && childrenOf(node).some(isPadded))
      throw unsupportedSql(
        'A ZEROFILL column loses its zeros over several physical tables',
        'Compare it with a number, or name the table key',
      )
    if (numericOperands(node, values).some(isEnum)) throw enumRefusal()
    if (!('order' in node)) continue
    for (const { start, end, expression } of node.order) {
      const column = node.kind === 'select' ? outputMeant(schema, node, expression) : expression
      if (column.kind === 'column' && isEnum(column))
        edits.push({ start, end, text: enumPositionSql(schema, column, typeOf(column)) })
    }
  }
  return edits
}

/** The text up to the SELECT keyword, and the start of the user's hints if any follow. */
const selectKeyword = /^(?:[\s(]|(?:--|#)[^\n]*\n|\/\*(?:[^*]|\*(?!\/))*\*\/)*select(\s*\/\*\+)?/i

/**
 * MySQL can repeat or invent rows if it turns a subquery inside an outer join into a semijoin (its bugs 105637, 112911 and 113059).
 * It prefers those plans for derived tables, which have no unique index.
 */
export function semijoinHints({ statement: { tree, text } }: Plan): Edit[] {
  const all = descendants(tree)
  const joins = all.filter((node) => node.kind === 'join' && node.type !== 'inner')
  if (joins.length === 0) return []
  const commonTables = all.flatMap((node) => ('with' in node && node.with?.tables) || [])
  const inside = new Set([...joins, ...commonTables.map(({ body }) => body)].flatMap(descendants))
  return [...inside]
    .flatMap((node) => (node.kind === 'operation' ? node.operands : []))
    .flatMap((operand) => {
      if (operand.kind !== 'subquery' || operand.query.kind !== 'select') return []
      const start = operand.query.with?.end ?? operand.query.start
      const [keyword, hasHints] = selectKeyword.exec(text.slice(start)) ?? []
      if (keyword === undefined) return []
      const at = start + keyword.length
      // MySQL reads one comment of hints, and obeys the first of those that conflict.
      return { start: at, end: at, text: hasHints ? ' NO_SEMIJOIN() ' : ' /*+ NO_SEMIJOIN() */ ' }
    })
}
