/**
 * The steps before a query. Each returns the SQL that takes the place of a subquery.
 *
 *     SELECT * FROM orders WHERE cents > (SELECT avg(cents) FROM orders)
 *       → SELECT sum(cents), count(cents) FROM orders, in each database
 *       → SELECT * FROM orders WHERE cents > (SELECT sum(sums) / sum(counts) FROM (their rows))
 */

import type { SelectQueryNode } from 'kysely'
import type { Row } from '../database/dialects.ts'
import { queryShards, runOne } from '../query/merging/gather.ts'
import { lostInLiterals } from '../query/merging/mysql-merge.ts'
import { select } from '../query/merging/select.ts'
import { joinNodes } from '../query/physical.ts'
import { identifier, type Node, raw, reference } from '../query/tree.ts'
import type { Query } from '../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../sql/syntax/walk.ts'
import { type Clauses, resolveClauses } from './clauses.ts'
import { testedBroadcast } from './locality.ts'
import { refusal, type Step } from './plan.ts'
import { print, spanNode } from './printer.ts'
import { outputNames } from './result.ts'
import { type Relation, relationsOf } from './scopes.ts'
import { type Draft, gatherStep, type Run, standalone } from './step.ts'

/** The clauses of a step with the goal `rows` or `keys`. */
export function stagedClauses(run: Draft, step: Step): Clauses {
  const clauses = resolveClauses(run, run.partitions, step.select)
  if (step.goal === 'keys')
    return { ...clauses, outputs: keyOutputs(run, relationsOf(run.partitions.scopes, step.select)) }
  if (run.dialect.name === 'mysql') requireExactColumns(run, step, clauses)
  const untyped = untypedOutputs(run, step)
  const outputs = clauses.outputs.map(({ node }, at) => ({
    name: `holdfast_out_${at}`,
    node: untyped[at] ? raw`null` : node,
  }))
  return { ...clauses, outputs }
}

export async function stageRows(run: Run, step: Step): Promise<Node> {
  const clauses = stagedClauses(run, step)
  const names = await outputNames(run, step.select)
  const untyped = untypedOutputs(run, step)
  const { final } = await gatherStep(run, step, clauses)
  const columns = clauses.outputs.map(
    ({ name }, at) => raw`${untyped[at] ?? name} as ${identifier(names[at] ?? name)}`,
  )
  return raw`select ${joinNodes(columns, ', ')} from ${final.query} as merged`
}

const knownSides = new WeakMap<Draft['statement'], ReadonlySet<SyntaxNode>>()

/** The operands of all set operations. They are kept, because each branch of a long union asks. */
function sidesOf(statement: Draft['statement']): ReadonlySet<SyntaxNode> {
  const sides =
    knownSides.get(statement) ??
    new Set(
      descendants(statement.tree).flatMap((node) =>
        node.kind === 'set operation' ? [node.left, node.right] : [],
      ),
    )
  knownSides.set(statement, sides)
  return sides
}

/** On Postgres, a null, string or parameter takes its type from the other side of a set operation, so it must stay as written. */
function untypedOutputs(
  { statement, partitions: { scopes } }: Draft,
  { select }: Step,
): (Node | undefined)[] {
  const isSide = sidesOf(statement).has(select)
  if (!scopes.isPostgres || !isSide || select.distinct) return []
  return (scopes.results.get(select) ?? []).map(({ item }) =>
    item && /^(literal|parameter)$/.test(item.expression.kind) ? spanNode(item) : undefined,
  )
}

/** A derived table on MySQL would pass such a column on with another type. */
function requireExactColumns(
  { partitions: { scopes }, statement }: Draft,
  { select }: Step,
  { outputs, typeOf }: Clauses,
): void {
  // A union drops these types in one database too. Sequelize writes one for an include with a limit.
  const sides = sidesOf(statement)
  const isUnited = (query: Query) => sides.has(query) && query.order.length === 0
  const selected = [...scopes.results].flatMap(([query, results]) =>
    results
      .map(({ binding }) => binding)
      .filter(
        (column) => !isUnited(query) || !/^(enum|set|tinyint\(1\)$)/.test(column?.type ?? ''),
      ),
  )
  const used = [...scopes.bindings.values(), ...selected].filter(
    (column) => column?.relation.body === select,
  )
  const lost = used.find(
    (column) => lostInLiterals.test(column?.type ?? '') || column?.type === 'tinyint(1)',
  )?.type
  const type =
    lost ?? outputs.map(({ node }) => typeOf(node)).find((own) => /^(bit|year)/.test(own ?? ''))
  if (type)
    throw refusal(
      `a column of the type ${type} in a subquery that must be merged`,
      'CAST it there, or use two queries',
    )
}

type Outputs = Clauses['outputs']

function keyOutputs({ router, partitions }: Draft, relations: readonly Relation[]): Outputs {
  const keysOf = (table: string) => [
    ...(partitions.scopes.catalog.primaryKeys.get(table) ?? []),
    ...(router.set.logicalTables.get(table) ?? []),
  ]
  return relations
    .flatMap(({ alias, table }) =>
      [...new Set(keysOf(table))].map((name) => reference(alias, name)),
    )
    .map((node, at) => ({ name: `holdfast_out_${at}`, node }))
}

/** @param rows of literals. */
function isAmong({ dialect }: Run, outputs: Outputs, rows: readonly Row[]): Node {
  const givenIn = (row: Row) => outputs.filter(({ name }) => !/^NULL/.test(String(row[name])))
  // Postgres can take minutes to compile a long OR, so the rows with the same nulls share a list.
  const listOf = (row: Row) =>
    dialect.name === 'postgres' ? String(givenIn(row).map(({ name }) => name)) : row
  const lists = Map.groupBy(rows, listOf)
  const matches = [...lists.values()].map((list) => {
    const first = list[0] as Row
    const given = givenIn(first)
    const nulls = outputs
      .filter((one) => !given.includes(one))
      .map(({ node }) => raw`${node} is null`)
    const tuples = list.map((row) => `(${given.map(({ name }) => row[name])})`).join()
    const columns = given.map(({ node }) => node)
    const tests =
      list[1] && given[0]
        ? [raw`(${joinNodes(columns, ', ')}) in (values ${tuples})`]
        : given.map(({ name, node }) => raw`${node} = ${String(first[name])}`)
    return joinNodes([...tests, ...nulls], ' and ')
  })
  return raw`(${joinNodes([raw`1 = 0`, ...matches], ' or ')})`
}

export async function pinKeys(run: Run, step: Step): Promise<Node> {
  const { start, end, from, where, order } = step.select
  const clauses = stagedClauses(run, step)
  const { outputs } = clauses
  const { final } = await gatherStep(run, step, clauses)
  const literals = outputs.map(({ name }) => name)
  const { rows } = await runOne(run.merger, { ...print(run, final.query), literals })
  const terms = order.map((item) => raw`${spanNode(item)} ${item.direction}`)
  return raw`${spanNode({ start, end: from?.end ?? end })}
    where (${where ? spanNode(where) : '1 = 1'}) and ${isAmong(run, outputs, rows)}
    ${terms[0] ? raw`order by ${joinNodes(terms, ', ')}` : ''}`
}

/** The query for the broadcast rows for which the EXISTS holds in one database. */
export function matchesQuery(run: Draft, step: Step): { query: SelectQueryNode; outputs: Outputs } {
  const { set } = run.router
  const tested = testedBroadcast(run.partitions, step.select) as Relation
  const outputs = keyOutputs(run, [tested])
  const query = select(
    { outputs, groups: [], having: undefined, order: [] },
    {
      from: {
        kind: 'FromNode',
        froms: [raw`${identifier(tested.table)} as ${identifier(tested.alias)}`],
      },
      where: { kind: 'WhereNode', where: raw`exists (${standalone(run, step.select)})` },
      limit: { kind: 'LimitNode', limit: raw`${String(set.rowsMax + 1)}` },
    },
  )
  return { query, outputs }
}

export async function findMatches(run: Run, step: Step): Promise<Node> {
  const { router, targets, route } = run
  const { query, outputs } = matchesQuery(run, step)
  const results = await queryShards(
    { set: router.set, targets, compile: (node, view) => print(run, node, route.edits(view)) },
    () => [query],
    { literals: outputs.map(({ name }) => name) },
  )
  const rows = results.flat().flatMap((result) => result.rows)
  return raw`select 1 ${run.dialect.name === 'mysql' ? 'from dual' : ''} where ${isAmong(run, outputs, rows)}`
}
