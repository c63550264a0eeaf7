/**
 * Walks a statement, resolves its names, and records its regions with their conditions.
 *
 *     SELECT * FROM users u LEFT JOIN orders o ON o.user_id = u.id WHERE u.id = 7
 *       the region of `u` has `u.id` = 7, and that of `o`, inside it, has `o.user_id` = `u.id`
 */
import { unsupportedSql } from '../../sql/refusal.ts'
import type {
  ColumnReference,
  CommonTable,
  DerivedTable,
  Expression,
  FromItem,
  Insert,
  Item,
  Join,
  Query,
  Select,
  TableReference,
  UpdateOrDelete,
  Write,
} from '../../sql/syntax/tree.ts'
import { childrenOf, descendants, joinedItems } from '../../sql/syntax/walk.ts'
import { caseRefusal, isSameLetters, type Schema } from '../schema.ts'
import { conditionsOf, equality, insertedKeys, type Resolved } from './conditions.ts'
import {
  type QueryRelation,
  type Region,
  type Relation,
  regionIn,
  type Source,
  type Term,
} from './model.ts'
import { recursiveTable } from './recursion.ts'
import {
  columnOf,
  concatenate,
  emptyNamespace,
  joinNamespaces,
  type NamedRelation,
  type Namespace,
  namespaceOf,
  outputName,
  type PlacedRelation,
  project,
  qualifierOf,
  type Referent,
  resolveName,
  type Scope,
  scopeIn,
  tableRelation,
  unknownRelation,
  withAliases,
  withUnknown,
} from './scope.ts'
import { outputMeant, shapeOf } from './shape.ts'

export interface Analysis extends Resolved {
  readonly schema: Schema
  readonly sources: Source[]
  /** The table that the qualifier of a column names. */
  readonly qualified: Map<ColumnReference, Source>
  /** What each name refers to. In a common table expression, it is that of the last use. */
  readonly referents: Map<ColumnReference, Referent>
  /** The relations of all queries. Those of one query are in the order of its FROM. */
  readonly relations: Map<FromItem, PlacedRelation>
  readonly results: Map<Query, QueryRelation>
  /** The table that each write changes. */
  readonly targets: Map<Write, Source>
  uses: number
}

/** Bounds the work, which could double with each common table expression. */
const usesMax = 2_000

export const isWrite = (tree: Query | Write): tree is Write => 'table' in tree

export function analyze(schema: Schema, tree: Query | Write): Analysis {
  const state: Analysis = {
    schema,
    sources: [],
    terms: new Map(),
    subqueries: new Map(),
    qualified: new Map(),
    referents: new Map(),
    relations: new Map(),
    results: new Map(),
    targets: new Map(),
    uses: 0,
  }
  const scope = { ...emptyNamespace, parent: undefined, commonTables: new Map() }
  visitStatement(state, tree, scope, undefined)
  return state
}

function visitStatement(
  state: Analysis,
  tree: Query | Write,
  outer: Scope,
  parent: Region | undefined,
): QueryRelation {
  const region = regionIn(parent)
  const { scope, visitUnused } = declareCommonTables(state, tree, outer, region)
  let result: QueryRelation = { ...unknownRelation, region }
  const unresolved = () => scopeIn(scope, { ...emptyNamespace, isOpen: true })
  if (tree.kind === 'select') {
    result = visitSelect(state, tree, scope, region)
  } else if (isWrite(tree)) {
    const after =
      tree.kind === 'insert'
        ? visitInsert(state, tree, scope, region)
        : visitUpdateOrDelete(state, tree, scope, region)
    visitItems(state, tree.returning, after, region)
    result = { ...project(state, tree.returning, after, () => region), region }
  } else if (tree.kind === 'values') {
    for (const { cells } of tree.samples) visitItems(state, cells, scope, region)
    visitTail(state, tree, unresolved(), region)
  } else {
    // The columns of a set operation have the names of its left side, and nothing is known of their values.
    const { columns, isOpen } = visitStatement(state, tree.left, scope, region)
    visitStatement(state, tree.right, scope, region)
    result = { columns: columns.map(({ name, label }) => ({ name, label })), isOpen, region }
    visitTail(state, tree, unresolved(), region)
  }
  visitUnused()
  if (!isWrite(tree)) state.results.set(tree, result)
  return result
}

/** A plain one is analyzed at each use, as if it stood there. One that recurses or writes is analyzed once, on its own. */
function declareCommonTables(state: Analysis, tree: Query | Write, outer: Scope, own: Region) {
  const { tables = [], isRecursive } = tree.with ?? {}
  const commonTables = new Map(outer.commonTables)
  const scope = { ...outer, commonTables }
  const unused = new Set(tables)
  const uses = new Map<CommonTable, (region: Region) => Relation>()

  function analyzer(table: CommonTable, visible: Scope): (region: Region) => Relation {
    const { body } = table
    function visitBody(region: Region | undefined): Relation {
      unused.delete(table)
      return visitStatement(state, body, visible, region)
    }
    if (isWrite(body)) return () => (unused.has(table) ? visitBody(undefined) : unknownRelation)
    const later = tables.slice(tables.indexOf(table)).map(({ name }) => name.name)
    const mayRecurse =
      isRecursive &&
      descendants(body).some((node) => node.kind === 'table' && later.includes(node.name.name))
    return mayRecurse ? recursiveTable(state, body, own, visitBody) : visitBody
  }

  for (const table of tables) {
    const { name, body, columnAliases, addedColumns } = table
    const { tables: physical, logicalTables } = state.schema.router.set
    if (physical.has(name.name) && !logicalTables.has(name.name))
      throw unsupportedSql(`WITH hides the physical table ${name.name}`, 'Choose another name')
    const visible = isRecursive ? scope : { ...outer, commonTables: new Map(commonTables) }
    const analyzeUse = analyzer(table, visible)
    commonTables.set(name.name, (region) => {
      const { columns, isOpen } = withAliases(state.schema, analyzeUse(region), columnAliases)
      const added = addedColumns.map((column) => ({ name: column.name, label: column.name }))
      return { columns: [...columns, ...added], isOpen, body: isWrite(body) ? undefined : body }
    })
    uses.set(table, analyzeUse)
  }
  function visitUnused(): void {
    for (const table of tables.toReversed()) if (unused.has(table)) uses.get(table)?.(own)
  }
  return { scope, visitUnused }
}

function visitExpression(state: Analysis, node: Expression, scope: Scope, region: Region): void {
  if (node.kind === 'subquery') {
    state.subqueries.set(node, visitStatement(state, node.query, scope, region))
  } else if (node.kind === 'column' || node.kind === 'star') {
    const referent = resolveName(state.schema, scope, node)
    if (referent) state.referents.set(node, referent)
    const source = qualifierOf(node).length > 0 && referent?.relation?.source
    if (source) state.qualified.set(node, source)
    if (node.kind === 'column') state.terms.set(node, referent?.term)
  } else {
    for (const child of childrenOf(node)) visitExpression(state, child as Expression, scope, region)
  }
}

type Items = readonly (Item | undefined)[]

function visitItems(state: Analysis, items: Items, scope: Scope, region: Region): void {
  for (const item of items) if (item) visitExpression(state, item.expression, scope, region)
}

function visitFilter(state: Analysis, item: Item | undefined, scope: Scope, region: Region): void {
  if (item === undefined) return
  visitExpression(state, item.expression, scope, region)
  for (const condition of conditionsOf(state, item.expression, region))
    region.conditions.push(condition)
}

function visitTail(state: Analysis, query: Query, scope: Scope, region: Region): void {
  visitItems(state, [...query.order, query.limit, query.offset], scope, region)
  for (const { operands } of query.extras)
    for (const operand of operands) visitExpression(state, operand, scope, region)
}

function visitTable(state: Analysis, reference: TableReference, region: Region) {
  const table = tableRelation(state.schema, reference, region)
  state.sources.push(table.source)
  return table
}

function visitNamed(
  state: Analysis,
  item: TableReference,
  scope: Scope,
  region: Region,
): NamedRelation {
  const { name } = item.name
  state.uses += 1
  if (state.uses > usesMax)
    throw unsupportedSql(`The statement uses tables more than ${usesMax} times`, 'Split it')
  if (item.schema) return visitTable(state, item, region)
  const similar = [...scope.commonTables.keys()].find(
    (own) => own !== name && isSameLetters(own, name),
  )
  if (similar && !state.schema.isPostgres) throw caseRefusal(name, similar)
  const common = scope.commonTables.get(name)?.(region)
  if (common === undefined) return visitTable(state, item, region)
  return {
    ...withAliases(state.schema, common, item.columnAliases),
    name: item.alias?.name ?? name,
    body: common.body,
  }
}

interface Position {
  /** Absent in the FROM of a write. */
  readonly select?: Select
  readonly outer: Scope
  /** What a lateral table can see. */
  readonly before: Namespace
  readonly region: Region
  readonly isOptional: boolean
}

function visitDerived(state: Analysis, item: DerivedTable, position: Position): NamedRelation {
  const { outer, before, region } = position
  const { source, alias, columnAliases } = item
  const isLateral = item.isLateral || source.kind !== 'subquery'
  visitExpression(state, source, isLateral ? scopeIn(outer, before) : outer, region)
  const relation = state.subqueries.get(source) ?? unknownRelation
  const name = alias?.name ?? (source.kind === 'call' ? source.name : undefined)
  const body = source.kind === 'subquery' ? source.query : undefined
  return { ...withAliases(state.schema, relation, columnAliases), name, body }
}

function visitFromItem(state: Analysis, item: FromItem, position: Position): Namespace {
  if (item.kind === 'join') return visitJoin(state, item, position)
  const { select, outer, region, isOptional } = position
  const named =
    item.kind === 'table'
      ? visitNamed(state, item, outer, region)
      : visitDerived(state, item, position)
  const relation = { ...named, item }
  if (select) state.relations.set(item, { ...relation, select, isOptional })
  return namespaceOf(relation)
}

function visitJoin(state: Analysis, join: Join, position: Position): Namespace {
  const { outer, before, region } = position
  const matched = join.type === 'inner' ? region : regionIn(region)
  function side(nullableIn: Join['type']): Position {
    if (join.type === 'full') return { ...position, region: regionIn(region), isOptional: true }
    return join.type === nullableIn ? { ...position, region: matched, isOptional: true } : position
  }
  const left = visitFromItem(state, join.left, side('right'))
  const next = { ...side('left'), before: concatenate(before, left) }
  const right = visitFromItem(state, join.right, next)
  const { namespace, pairs } = joinNamespaces(state.schema, join, left, right)
  matched.conditions.push(...pairs.flatMap((pair) => equality(...pair)))
  visitFilter(state, join.on, scopeIn(outer, namespace), matched)
  if (!join.named) return namespace
  const { alias, columnAliases } = join.named
  const { columns, isOpen } = withAliases(state.schema, namespace, columnAliases)
  return namespaceOf({ columns, isOpen, name: alias.name })
}

function visitFrom(
  state: Analysis,
  items: readonly FromItem[],
  start: Pick<Position, 'select' | 'outer' | 'region'>,
): Namespace {
  return items.reduce(
    (before, item) =>
      concatenate(before, visitFromItem(state, item, { ...start, before, isOptional: false })),
    emptyNamespace,
  )
}

function visitSelect(state: Analysis, select: Select, outer: Scope, region: Region): QueryRelation {
  const { schema, terms } = state
  // The other clauses are outside of it, because an aggregate evaluates them even without a row.
  const rows = regionIn(region)
  const scope = scopeIn(
    outer,
    visitFrom(state, select.from?.items ?? [], { select, outer, region: rows }),
  )
  visitFilter(state, select.where, scope, rows)
  visitItems(state, select.outputs, scope, region)
  const labels = select.outputs.map((output) => outputName(schema, output))
  const outputs = labels.map((label) => label && schema.fold(label))
  visitItems(state, select.groups, { ...scope, outputs }, region)
  const aliases = select.outputs.flatMap(({ alias, expression }) => {
    const name = alias && schema.fold(alias.name)
    if (!name) return []
    const column = columnOf(scope, name)
    const isSameColumn = column !== undefined && terms.get(expression) === column
    return isSameColumn ? [] : [name]
  })
  const late = { ...scope, outputs, aliases }
  const distinct = typeof select.distinct === 'boolean' ? [] : select.distinct
  visitItems(state, [select.having, ...distinct], late, region)
  visitTail(state, select, late, region)
  const { isGrouped, isBarrier, needsInput } = shapeOf(schema, select)
  const grouped = select.groups.map(
    ({ expression }) => terms.get(expression) ?? terms.get(outputMeant(schema, select, expression)),
  )
  const barrierOf = (origin: Term | undefined) =>
    isBarrier || (isGrouped && !grouped.includes(origin)) ? region : undefined
  const result = project(state, select.outputs, scope, barrierOf)
  return { ...result, region, witness: needsInput ? rows : undefined }
}

function visitInsert(state: Analysis, insert: Insert, outer: Scope, region: Region): Scope {
  const table = visitTable(state, insert.table, regionIn(region))
  state.targets.set(insert, table.source)
  if (insert.source) visitStatement(state, insert.source, outer, region)
  const scope = scopeIn(outer, namespaceOf(table))
  const { target = [], assignments = [], conditions = [] } = insert.conflict ?? {}
  for (const node of [...target, ...assignments.flatMap(({ columns }) => columns)])
    visitExpression(state, node, scope, region)
  const values = assignments.map(({ value }) => value)
  visitItems(state, [...values, ...conditions], scope, region)
  table.source.region.conditions.push(...insertedKeys(state.schema, insert, table.source))
  return scope
}

function visitUpdateOrDelete(
  state: Analysis,
  write: UpdateOrDelete,
  outer: Scope,
  parent: Region,
): Scope {
  const region = regionIn(parent)
  const items = write.from?.items ?? []
  const isJoined = items.flatMap(joinedItems).includes(write.table)
  const own = isJoined ? emptyNamespace : namespaceOf(visitTable(state, write.table, region))
  const scope = scopeIn(outer, concatenate(own, visitFrom(state, items, { outer, region })))
  const table = scope.relations.find(({ source }) => source?.reference === write.table)?.source
  visitFilter(state, write.where, scope, region)
  visitItems(state, [...write.order, write.limit], scope, region)
  const columns = write.assignments.flatMap((assignment) => assignment.columns)
  for (const column of columns)
    visitExpression(state, column, isJoined ? scope : scopeIn(outer, own), region)
  const assigned = columns.map((column) => state.terms.get(column))
  const changed = columns.map(
    (column, at) => state.qualified.get(column) ?? assigned[at]?.source ?? table,
  )
  const [target = table, ...others] = new Set(changed)
  if (!target || (others.length > 0 && changed.some((one) => one?.kind !== 'unsharded')))
    throw unsupportedSql(
      'The statement does not change exactly one table',
      'Use one for each table',
    )
  state.targets.set(write, target)
  // RETURNING and MySQL's SET see the new values, of which WHERE says nothing. Keys do not change.
  const keys = [...state.schema.shardKey(target.table), ...state.schema.tableKey(target.table)]
  const after = withUnknown(
    scope,
    assigned.filter((term) => !keys.includes(term?.name ?? '')),
  )
  for (const { value } of write.assignments) visitItems(state, [value], after, region)
  return after
}
