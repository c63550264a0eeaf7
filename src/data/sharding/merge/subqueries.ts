/**
 * The steps before a query. Each returns the SQL that takes the place of a subquery.
 */
import { runOne } from '../query/merging/gather.ts'
import { lostInLiterals } from '../query/merging/mysql-merge.ts'
import { joinNodes } from '../query/physical.ts'
import { identifier, type Node, raw, reference } from '../query/tree.ts'
import { type Clauses, resolveClauses } from './clauses.ts'
import { refusal, type Step } from './plan.ts'
import { print, spanNode } from './printer.ts'
import { outputNames } from './result.ts'
import { relationsOf } from './scopes.ts'
import { gatherStep, type Run } from './step.ts'

export async function stageRows(run: Run, step: Step): Promise<Node> {
  const clauses = resolveClauses(run, run.partitions, step.select)
  if (run.dialect.name === 'mysql') requireExactColumns(run, step, clauses)
  const names = await outputNames(run, step.select)
  const outputs = clauses.outputs.map(({ node }, at) => ({ name: `holdfast_out_${at}`, node }))
  const { final } = await gatherStep(run, step, { ...clauses, outputs })
  const columns = outputs.map(({ name }, at) => raw`${name} as ${identifier(names[at] ?? name)}`)
  return raw`select ${joinNodes(columns, ', ')} from ${final.query} as merged`
}

/** A derived table on MySQL would pass such a column on with another type. */
function requireExactColumns(
  { partitions: { scopes } }: Run,
  { select }: Step,
  { outputs, typeOf }: Clauses,
): void {
  const selected = [...scopes.results.values()].flat().map(({ binding }) => binding)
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

export async function pinKeys(run: Run, step: Step): Promise<Node> {
  const { select } = step
  const { scopes } = run.partitions
  const { logicalTables } = run.access.router.set
  const outputs = relationsOf(scopes, select)
    .flatMap(({ alias, table }) => {
      const names = new Set([
        ...(scopes.catalog.primaryKeys.get(table) ?? []),
        ...(logicalTables.get(table) ?? []),
      ])
      return [...names].map((name) => reference(alias, name))
    })
    .map((node, at) => ({ name: `holdfast_out_${at}`, node }))
  const { final } = await gatherStep(run, step, {
    ...resolveClauses(run, run.partitions, select),
    outputs,
  })
  const { rows } = await runOne(run.merger, {
    ...print(run, final.query),
    literals: outputs.map(({ name }) => name),
  })
  const matches = rows.map((row) => {
    const parts = outputs.map(
      ({ name, node }) =>
        raw`${node} ${/^NULL/.test(String(row[name])) ? 'is null' : `= ${row[name]}`}`,
    )
    return joinNodes(parts, ' and ')
  })
  const head = spanNode({ start: select.start, end: select.from?.end ?? select.end })
  const order = select.order.map((item) => raw`${spanNode(item)} ${item.direction}`)
  const tail = order[0] ? raw` order by ${joinNodes(order, ', ')}` : ''
  return raw`${head} where (${select.where ? spanNode(select.where) : '1 = 1'}) and (${joinNodes([raw`1 = 0`, ...matches], ' or ')})${tail}`
}
