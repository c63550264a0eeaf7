/**
 * What a database fixes once for a whole statement, and its parts must therefore be told: the types of parameters, and the time.
 */
import { textOf } from '../../../core/sql/join/runner.ts'
import { runOne } from '../query/merging/gather.ts'
import { joinNodes } from '../query/physical.ts'
import { identifier, raw } from '../query/tree.ts'
import type { Parameter } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'
import { isClock } from '../sql/volatile.ts'
import { parameterNode, print, spanNode } from './printer.ts'
import { partsOf, resultParts, type Scopes } from './scopes.ts'
import { type Run, shapeEdits } from './step.ts'

const knownTypes = new WeakMap<Scopes, ReadonlyMap<number, string>>()

/** A parameter gets its type from its first use, which a part of the query can lack. @returns the types by the start of each use. */
export async function repeatedParameterTypes(run: Run): Promise<ReadonlyMap<number, string>> {
  const { scopes } = run.partitions
  const known = knownTypes.get(scopes)
  if (known) return known
  const { parameters, text } = run.statement
  const last = new Map(parameters.map((use) => [use.index, use]))
  const repeated = [
    ...new Set(parameters.filter((use) => last.get(use.index) !== use).map(({ index }) => index)),
  ]
  const types = new Map<number, string>()
  if (repeated.length > 0) {
    const list = repeated.map(
      (index) =>
        raw`format_type(pg_typeof(${parameterNode(run, last.get(index) as Parameter)}), -1)`,
    )
    const query = raw`select to_json(array[${joinNodes(list, ', ')}])::text as types
      from (select from (${spanNode({ start: 0, end: text.length })}\n) as whole limit 0) as typed right join (select) as one on true`
    const { rows } = await runOne(run.merger, print(run, query, shapeEdits(run)))
    const names: string[] = JSON.parse(String(rows[0]?.types))
    for (const { index, start } of parameters)
      types.set(start, names[repeated.indexOf(index)] ?? '')
    // A cast would rename such an output.
    for (const { name, item } of [...scopes.results.values()].flat())
      if (!name && item?.expression.kind === 'parameter') types.delete(item.expression.start)
  }
  knownTypes.set(scopes, types)
  return types
}

const mysqlDatetimes = /^(now|(current|utc)_timestamp|localtime(stamp)?)$/

/** Each database has its own `now()`, which would set apart rows of the same age. A condition keeps it, so that clock skew hides no new row. */
export async function clockReplacements(run: Run): Promise<Run['replacements']> {
  const { text, tree } = run.statement
  if (run.targets.length === 1 || !/now|time|date/i.test(text)) return []
  const nodes = descendants(tree)
  const calls = nodes
    .filter((node) => node.kind === 'select')
    .flatMap((select) => [
      ...resultParts(select),
      ...[
        ...select.groups,
        ...(typeof select.distinct === 'boolean' ? [] : select.distinct),
      ].flatMap(({ expression }) => partsOf(expression)),
    ])
    .filter(isClock)
    .filter(({ name }) => run.dialect.name === 'postgres' || mysqlDatetimes.test(name))
  const isPostgres = run.dialect.name === 'postgres'
  // MySQL names an output by its text.
  const namesOutput = nodes
    .flatMap((node) => (node.kind === 'select' ? node.outputs : []))
    .some(({ alias, expression }) => !alias && descendants(expression).some(isClock))
  if (calls.length === 0 || (!isPostgres && namesOutput)) return []
  if (!isPostgres) {
    const list = calls.map(({ start, end }, at) => `concat(${text.slice(start, end)}) as t${at}`)
    const [row] = (await runOne(run.merger, { text: `select ${list}`, values: [] })).rows
    return calls.map(({ start, end }, at) => ({
      start,
      end,
      node: raw`(timestamp '${textOf(row?.[`t${at}`])}')`,
    }))
  }
  const literals = calls.map((_, at) => `holdfast_${at}`)
  const outputs = calls.map(({ start, end }, at) => `${text.slice(start, end)} as ${literals[at]}`)
  const { rows } = await runOne(run.merger, { text: `select ${outputs}`, values: [], literals })
  // A subquery keeps the name of the output.
  return calls.map(({ start, end, name }, at) => ({
    start,
    end,
    node: raw`(select ${String(rows[0]?.[`holdfast_${at}`])} as ${identifier(name)})`,
  }))
}
