/**
 * Finds the conditions that hold wherever an expression of WHERE or ON is true. `model.ts` defines them, and `proof.ts` uses
 * them.
 *
 *     a = 7, a IN (7, 8), a = ANY($1)    `bound`: the column has one of these values
 *     a = b                              `equal`, if both columns compare in the same way (have one domain)
 *     x AND y                            the conditions of both
 *     x OR y                             `or`, with the conditions of each branch
 *     EXISTS (SELECT …)                  `exists`: the subquery's FROM and WHERE have a row, unless it aggregates
 *     a IN (SELECT b …)                  `exists`, and the subquery's own region gets `a` = `b`
 *
 * Any other expression gives no condition. That is always safe, because a condition can only exclude shards.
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

/**
 * The conditions of `tested IN (list)`. Row values are taken column by column, so `(a, b) IN ((1, 2), (3, 4))` bounds `a` to 1
 * and 3, and `b` to 2 and 4. That allows more pairs than the list has, which is safe.
 */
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

/** A NOT NULL column can still be null through an outer join, unless the region lies within that of its table. */
function isNeverNull(term: Term | undefined, region: Region | undefined): boolean {
  return term?.isNotNull === true && !!term.source && isWithin(region, term.source.region)
}

/**
 * Handles each `a IN (SELECT b …)` below an operator such as NOT, where the result also matters if it is false or null. A null on
 * either side makes the result depend on rows that are not equal: one null `b` makes NOT IN reject every row. So the subquery is
 * narrowed to `a` = `b` only if neither can be null. The enclosing region learns nothing.
 */
function correlateNegated(resolved: Resolved, node: Expression, region: Region): void {
  if (node.kind !== 'operation') return
  const { query, pairs = [] } = semiJoin(resolved, node) ?? {}
  for (const [outer, inner] of pairs) {
    if (isNeverNull(outer, region) && isNeverNull(inner?.origin, query?.witness))
      query?.region.conditions.push(...equality(outer, inner))
  }
  for (const operand of node.operands) correlateNegated(resolved, operand, region)
}

/**
 * Returns the conditions for the caller to add to `region`. As a side effect, it adds conditions to the regions of subqueries
 * after IN, which say that only their rows with an equal value matter.
 */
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
      // The column can be on either side.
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

/**
 * Bounds the key columns of the table of an INSERT to the values in its rows, which are the keys that RETURNING sees. That also
 * holds for an upsert, because one that meets a row with other keys is refused.
 */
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
