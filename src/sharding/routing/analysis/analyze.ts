/**
 * Walks a statement, resolves its names, and records its regions with their conditions.
 */
import { unsupportedSql } from '../../sql/refusal.ts'
import type {
  ColumnReference,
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
import {
  columnOf,
  concatenate,
  emptyNamespace,
  findColumn,
  findRelation,
  joinNamespaces,
  type NamedRelation,
  type Namespace,
  namespaceOf,
  project,
  qualifierOf,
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
  readonly results: Map<Query, QueryRelation>
  /** The table that each write changes. */
  readonly targets: Map<Write, Source>
  uses: number
}

/** Bounds the work, which could double with each common table expression. */
const usesMax = 500

export const isWrite = (tree: Query | Write): tree is Write => 'table' in tree

export function analyze(schema: Schema, tree: Query | Write): Analysis {
  const state: Analysis = {
    schema,
    sources: [],
    terms: new Map(),
    subqueries: new Map(),
    qualified: new Map(),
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
  const { scope, visitUnused } = declareCommonTables(state, tree, outer)
  let result: QueryRelation = { ...unknownRelation, region }
  if (tree.kind === 'select') result = visitSelect(state, tree, scope, region)
  else if (isWrite(tree)) {
    const after =
      tree.kind === 'insert'
        ? visitInsert(state, tree, scope, region)
        : visitUpdateOrDelete(state, tree, scope, region)
    visitItems(state, tree.returning, after, region)
    result = { ...project(state, tree.returning, after, () => region), region }
  } else {
    if (tree.kind === 'values')
      for (const { cells } of tree.rows) visitItems(state, cells, scope, region)
    else for (const side of [tree.left, tree.right]) visitStatement(state, side, scope, region)
    visitTail(state, tree, scopeIn(scope, { ...emptyNamespace, isOpen: true }), region)
  }
  visitUnused(region)
  if (!isWrite(tree)) state.results.set(tree, result)
  return result
}

/** A plain one is analyzed at each use, as if it stood there. One that recurses or writes is analyzed once, on its own. */
function declareCommonTables(state: Analysis, tree: Query | Write, outer: Scope) {
  const { tables = [], isRecursive } = tree.with ?? {}
  const commonTables = new Map(outer.commonTables)
  const scope = { ...outer, commonTables }
  const unused = new Set<(region: Region) => Relation>()
  for (const [at, { name, body, columnAliases }] of tables.entries()) {
    const visible = isRecursive ? scope : { ...outer, commonTables: new Map(commonTables) }
    const visit = (region: Region): Relation => {
      if (!unused.delete(visit) && isWrite(body)) return unknownRelation
      const relation = visitStatement(state, body, visible, isWrite(body) ? undefined : region)
      return withAliases(state.schema, relation, columnAliases)
    }
    const later = tables.slice(at).map((table) => table.name.name)
    const mayRecurse =
      isRecursive &&
      descendants(body).some((node) => node.kind === 'table' && later.includes(node.name.name))
    const { tables: physical, logicalTables } = state.schema.router.set
    if (physical.has(name.name) && !logicalTables.has(name.name))
      throw unsupportedSql(`WITH hides the physical table ${name.name}`, 'Choose another name')
    unused.add(visit)
    commonTables.set(name.name, mayRecurse ? () => unknownRelation : visit)
  }
  function visitUnused(region: Region): void {
    for (const visit of [...unused].reverse()) if (unused.has(visit)) visit(region)
  }
  return { scope, visitUnused }
}

function visitExpression(state: Analysis, node: Expression, scope: Scope, region: Region): void {
  if (node.kind === 'subquery') {
    state.subqueries.set(node, visitStatement(state, node.query, scope, region))
  } else if (node.kind === 'column' || node.kind === 'star') {
    const qualifier = qualifierOf(node)
    const relation = qualifier[0] && findRelation(state.schema, scope, qualifier)
    if (relation?.source) state.qualified.set(node, relation.source)
    if (node.kind === 'star') return
    const name = state.schema.fold(node.path.at(-1)?.name ?? '')
    state.terms.set(
      node,
      qualifier[0] ? relation && columnOf(relation, name) : findColumn(scope, name),
    )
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
  region.conditions.push(...conditionsOf(state, item.expression, region))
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
  if (++state.uses > usesMax)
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
  }
}

interface Position {
  readonly outer: Scope
  /** What a lateral table can see. */
  readonly before: Namespace
  readonly region: Region
}

function visitFromItem(state: Analysis, item: FromItem, position: Position): Namespace {
  const { outer, before, region } = position
  if (item.kind === 'join') return visitJoin(state, item, position)
  if (item.kind === 'table') return namespaceOf(visitNamed(state, item, outer, region))
  const { source, alias, columnAliases } = item
  const isLateral = item.isLateral || source.kind !== 'subquery'
  visitExpression(state, source, isLateral ? scopeIn(outer, before) : outer, region)
  const relation = state.subqueries.get(source) ?? unknownRelation
  const name = alias?.name ?? (source.kind === 'call' ? source.name : undefined)
  return namespaceOf({ ...withAliases(state.schema, relation, columnAliases), name })
}

function visitJoin(state: Analysis, join: Join, { outer, before, region }: Position): Namespace {
  const matched = join.type === 'inner' ? region : regionIn(region)
  function side(nullableIn: Join['type']): Region {
    if (join.type === 'full') return regionIn(region)
    return join.type === nullableIn ? matched : region
  }
  const left = visitFromItem(state, join.left, { outer, before, region: side('right') })
  const next = { outer, before: concatenate(before, left), region: side('left') }
  const right = visitFromItem(state, join.right, next)
  const { namespace, pairs } = joinNamespaces(state.schema, join, left, right)
  matched.conditions.push(...pairs.flatMap((pair) => equality(...pair)))
  visitFilter(state, join.on, scopeIn(outer, namespace), matched)
  return namespace
}

function visitFrom(state: Analysis, items: readonly FromItem[], outer: Scope, region: Region) {
  return items.reduce(
    (before, item) => concatenate(before, visitFromItem(state, item, { outer, before, region })),
    emptyNamespace,
  )
}

function visitSelect(state: Analysis, select: Select, outer: Scope, region: Region): QueryRelation {
  const { schema, terms } = state
  // The other clauses are outside of it, because an aggregate evaluates them even without a row.
  const rows = regionIn(region)
  const scope = scopeIn(outer, visitFrom(state, select.from?.items ?? [], outer, rows))
  visitFilter(state, select.where, scope, rows)
  visitItems(state, [...select.outputs, ...select.groups], scope, region)
  const aliases = select.outputs.flatMap(({ alias, expression }) => {
    const name = alias && schema.fold(alias.name)
    return name && terms.get(expression) !== (columnOf(scope, name) ?? null) ? [name] : []
  })
  const late = { ...scope, aliases }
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
  const scope = scopeIn(outer, concatenate(own, visitFrom(state, items, outer, region)))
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
