/**
 * Finds the conditions that hold wherever an expression of WHERE or ON is true.
 */
import { lazyList } from '../../sql/list.ts'
import type { Expression, Insert, Operation } from '../../sql/syntax/tree.ts'
import { cellAt } from '../../sql/syntax/walk.ts'
import type { Schema } from '../schema.ts'
import {
  type Condition,
  isWithin,
  type QueryRelation,
  type Region,
  type Source,
  type Term,
} from './model.ts'

export interface Resolved {
  readonly terms: Map<Expression, Term | undefined>
  readonly subqueries: Map<Expression, QueryRelation>
}

export const fieldsOf = (node: Expression): readonly Expression[] =>
  node.kind === 'operation' && node.operator === 'row' ? node.operands : [node]

export function isConstant(node: Expression): boolean {
  if (node.kind === 'cast') return isConstant(node.operand)
  if (node.kind === 'operation') return node.operator === 'array' && node.operands.every(isConstant)
  return node.kind === 'parameter' || (node.kind === 'literal' && node.type !== 'default')
}

export function equality(left: Term | undefined, right: Term | undefined): Condition[] {
  const isComparable = left?.domain !== undefined && left.domain === right?.domain
  return isComparable ? [{ kind: 'equal', left, right }] : []
}

function among({ terms }: Resolved, tested: Expression, list: readonly Expression[]): Condition[] {
  const fields = fieldsOf(tested)
  const rows = list.map(fieldsOf)
  if (rows.some(({ length }) => length !== fields.length)) return []
  return fields.flatMap((field, at): Condition[] => {
    const term = terms.get(field)
    const values = rows.map((row) => row[at] as Expression)
    if (term === undefined) return []
    if (values.every(isConstant)) return [{ kind: 'bound', term, bound: { kind: 'list', values } }]
    return values.length === 1 ? equality(term, terms.get(values[0] as Expression)) : []
  })
}

/** The compared columns of `… IN (SELECT …)`. */
function semiJoin({ terms, subqueries }: Resolved, { operator, operands }: Operation) {
  const [tested, list] = operands
  const query = list && operands.length === 2 ? subqueries.get(list) : undefined
  if (!tested || !query || query.isOpen || (operator !== 'in' && operator !== 'any')) return
  const pairs = fieldsOf(tested).map((field, at) => [terms.get(field), query.columns[at]] as const)
  return { query, pairs }
}

function isNeverNull(term: Term | undefined, region: Region | undefined): boolean {
  return term?.isNotNull === true && !!term.source && isWithin(region, term.source.region)
}

/** NOT IN depends only on the equal rows of its subquery if neither side can be null. */
function correlateNegated(resolved: Resolved, node: Expression, region: Region): void {
  if (node.kind !== 'operation') return
  const { query, pairs = [] } = semiJoin(resolved, node) ?? {}
  for (const [outer, inner] of pairs) {
    if (isNeverNull(outer, region) && isNeverNull(inner?.origin, query?.witness))
      query?.region.conditions.push(...equality(outer, inner))
  }
  for (const operand of node.operands) correlateNegated(resolved, operand, region)
}

/** Also tells each subquery of an IN which of its rows matter. */
export function conditionsOf(resolved: Resolved, node: Expression, region: Region): Condition[] {
  if (node.kind !== 'operation') return []
  const [first, ...rest] = node.operands
  if (first === undefined) return []
  const joined = semiJoin(resolved, node)
  if (joined) {
    const { conditions } = joined.query.region
    conditions.push(...joined.pairs.flatMap((pair) => equality(...pair)))
    return [{ kind: 'exists', region: joined.query.region }]
  }
  const branches = () => node.operands.map((operand) => conditionsOf(resolved, operand, region))
  switch (node.operator) {
    case 'and':
      return branches().flat()
    case 'or':
      return [{ kind: 'or', branches: branches() }]
    case '=':
      return [...among(resolved, first, rest), ...among(resolved, rest[0] ?? first, [first])]
    case 'in':
      return among(resolved, first, rest)
    case 'any': {
      const term = resolved.terms.get(first)
      return term ? [{ kind: 'bound', term, bound: { kind: 'array', values: rest } }] : []
    }
    case 'exists': {
      const witness = resolved.subqueries.get(first)?.witness
      return witness ? [{ kind: 'exists', region: witness }] : []
    }
    default:
      correlateNegated(resolved, node, region)
      return []
  }
}

/** The folded name of each column that an INSERT fills. */
export function insertedColumns({ catalog, fold }: Schema, { columns, table }: Insert): string[] {
  if (columns.length > 0) return columns.map(({ name }) => fold(name))
  return (catalog.tables.get(table.name.name) ?? [])
    .filter(({ name }) => !catalog.invisible.has(`${table.name.name}.${name}`))
    .map(({ name }) => fold(name))
}

/** The keys that RETURNING gives. An upsert that meets a row with other keys is refused. */
export function insertedKeys(
  schema: Schema,
  insert: Insert,
  { table, columns }: Source,
): Condition[] {
  if (insert.source?.kind !== 'values') return []
  const { rows, samples } = insert.source
  const names = insertedColumns(schema, insert)
  return [...schema.shardKey(table), ...schema.tableKey(table)].flatMap((key): Condition[] => {
    const term = columns.find(({ name }) => name === key)
    const at = names.indexOf(key)
    const isGiven = term && samples.every((row) => cellAt(row, at))
    const values = lazyList(
      rows.length,
      (index) => cellAt(rows.at(index), at)?.expression as Expression,
    )
    return isGiven ? [{ kind: 'bound', term, bound: { kind: 'list', values } }] : []
  })
}
