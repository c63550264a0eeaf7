/**
 * The result of a merge as the caller's client would give it: with its field names, row mode and type parsers.
 */

import type { Row } from '../database/dialects.ts'
import { castComputed, type Mysql2Client, sendAs } from '../database/mariadb-literals.ts'
import type { ReadTarget } from '../pool/types.ts'
import { type Node, raw } from '../query/tree.ts'
import type { SqlResult } from '../sql/pool/types.ts'
import type { Edit, Select } from '../sql/syntax/tree.ts'
import type { Clauses } from './clauses.ts'
import { refusal, type Step } from './plan.ts'
import { print } from './printer.ts'
import { callerOf, gatherStep, type Run, shapeEdits, standalone } from './step.ts'

interface Field {
  readonly name: string
  readonly dataTypeID?: number
  readonly columnType?: number
}

export const fieldsOf = (result: SqlResult): readonly Field[] =>
  Array.isArray(result) ? result[1] : (result as { fields: Field[] }).fields

/** @param finalEdits for a query that reads no row of a sharded table. */
export function send(
  run: Run,
  target: ReadTarget,
  node: Node,
  finalEdits?: readonly Edit[],
): Promise<SqlResult> {
  const { request, route, access } = run
  const { text, values } = print(run, node, finalEdits ?? route.edits(target.view))
  const isOneOff = !!finalEdits || run.replacements.length > 0
  return target.use((connection) => {
    if (isOneOff && request.isPrepared)
      return sendAs(
        connection as Mysql2Client,
        { ...callerOf(run), isOneOff },
        { sql: text, values },
      )
    const options = isOneOff ? { ...request.options, name: undefined } : request.options
    return access.client.send(connection, { ...request, options, text, values })
  })
}

/** The names that Postgres has made up, by their item in the cached statement. */
const described = new WeakMap<object, string>()

export async function outputNames(run: Run, select: Select): Promise<string[]> {
  const results = run.partitions.scopes.results.get(select) ?? []
  const nameOf = ({ name, item }: (typeof results)[number]): string => {
    if (name || !item) return name
    const { expression, start, end } = item
    if (run.dialect.name === 'postgres') return described.get(item) ?? ''
    if (expression.kind === 'literal' && expression.type === 'null') return 'NULL'
    const isText = expression.kind === 'literal' && expression.type === 'string'
    return (isText ? expression.value : run.statement.text.slice(start, end)).slice(0, 255)
  }
  if (run.dialect.name === 'mysql' || results.every(nameOf)) return results.map(nameOf)
  const empty = raw`select * from (${standalone(run, select)}) as named limit 0`
  const fields = fieldsOf(await send(run, run.merger, empty, shapeEdits(run)))
  for (const [at, { item }] of results.entries())
    if (item) described.set(item, fields[at]?.name ?? '')
  return results.map(nameOf)
}

export async function mergeResult(run: Run, step: Step, clauses: Clauses): Promise<SqlResult> {
  const names = await outputNames(run, step.select)
  if (run.dialect.name === 'mysql') return mergeOnMysql(run, step, clauses, names)
  const outputs = clauses.outputs.map(({ node }, at) => ({ name: names[at] ?? '', node }))
  const { final } = await gatherStep(run, step, { ...clauses, outputs })
  return send(run, run.merger, final.query, shapeEdits(run))
}

/** Some values come from the partial rows, so the result is put together here. */
async function mergeOnMysql(
  run: Run,
  step: Step,
  clauses: Clauses,
  names: readonly string[],
): Promise<SqlResult> {
  const { options, isPrepared } = run.request
  if (options?.nestTables) throw refusal('the option nestTables', 'Use aliases')
  // A merge reads rows through a typeCast function, which cannot get the bytes of a binary number or time.
  if (isPrepared && options?.typeCast === false)
    throw refusal('typeCast: false in execute()', 'Use query(), or a typeCast function')
  // The client could take a question mark in a name for a parameter.
  const outputs = clauses.outputs.map(({ node }, at) => ({
    name: `holdfast_out_${at}`,
    label: names[at]?.replaceAll('?', '_') ?? '',
    node,
  }))
  const { split, results, final } = await gatherStep(run, step, { ...clauses, outputs })
  const parsed = split.columns.merge?.parsed ?? []
  const labels = new Map(
    outputs.flatMap(({ name, label }, at) =>
      parsed.some((column) => column.at === at) ? [] : [[name, label]],
    ),
  )
  function runFinal(connection: unknown) {
    const { text: sql, values } = print(run, final.query, shapeEdits(run))
    const caller = { options, isPrepared: isPrepared && values.length > 0, isOneOff: true }
    const client = connection as Mysql2Client
    const typeCast = castComputed(client, caller, labels)
    return sendAs(client, caller, { sql, values, typeCast, rowsAsArray: false })
  }
  const [found, computed] = final.rows ? [final.rows, []] : await run.merger.use(runFinal)
  const fields = names.map((name, at) => {
    const index = parsed.findIndex((column) => column.at === at)
    const field = (results[0]?.merge?.fields[index] ?? computed[at]) as object
    return Object.assign(
      Object.create(Object.getPrototypeOf(field)),
      field,
      { name },
      parsed[index]?.isBoolean && { columnLength: 1 },
    )
  })
  const rows = final.finish(found as Row[]).map((row) => outputs.map(({ name }) => row[name]))
  const asObject = (row: unknown[]) => Object.fromEntries(names.map((name, at) => [name, row[at]]))
  return [
    (options?.rowsAsArray ?? results[0]?.merge?.rowsAsArray) ? rows : rows.map(asObject),
    fields,
  ]
}
