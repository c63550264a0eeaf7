/**
 * An INSERT … SELECT whose query does not fix the keys of its rows. On Postgres, where every type survives as text, the query runs
 * first, and its rows are inserted as values.
 *
 *     INSERT INTO orders SELECT id, user_id FROM carts
 *       → SELECT holdfast_0::text, holdfast_1::text FROM (SELECT id, user_id FROM carts) AS holdfast_new (…)
 *       → INSERT INTO orders VALUES ('1', '7'), ('2', '8')
 */

import type { SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { render } from '../../sql/syntax/render.ts'
import type { Edit, Insert, Query } from '../../sql/syntax/tree.ts'
import { insertedColumns } from '../analysis/conditions.ts'
import {
  type BoundStatement,
  compose,
  type RoutedCall,
  runWithoutRows,
  type TextRow,
  textRows,
} from '../call.ts'
import { insertAt, namesOf, replace, tableEdits } from '../physical.ts'
import { literalSql } from '../schema.ts'
import { targetOf } from './find-keys.ts'
import { checkNewRows } from './new-rows.ts'
import type { LateInsertRoute } from './routes.ts'

export function routeSelected({ plan }: BoundStatement, insert: Insert): LateInsertRoute {
  // A lock would end before the insert.
  if (plan.schema.isPostgres && plan.locking.length === 0) return { kind: 'select rows', insert }
  throw unsupportedSql(
    `The SELECT does not fix one shard key and table key for the new rows of ${insert.table.name.name}`,
    'Select the rows first, and insert them with VALUES',
  )
}

const branchesOf = (query: Query): Query[] =>
  query.kind === 'set operation' ? [query.left, query.right].flatMap(branchesOf) : [query]

/** Outside of its INSERT, a selected parameter is a text, which would change the bytes of a `Buffer`. */
const binaryCasts = ({ request }: RoutedCall, queries: readonly Query[]): Edit[] =>
  queries
    .flatMap((query) => (query.kind === 'select' ? query.outputs : []))
    .filter(
      ({ expression: node }) =>
        node.kind === 'parameter' && ArrayBuffer.isView(request.values[node.index]),
    )
    .map(({ end }) => insertAt(end, '::bytea '))

/** The types whose text loses something, each with the condition on the session under which it does. */
const lossySettings = [
  {
    types: /^(real|double precision|point|line|lseg|box|path|polygon|circle)\b/,
    condition: "current_setting('extra_float_digits')::int < 1",
  },
  {
    types: /^(timestamp.* with time zone|tstz)/,
    condition: "current_setting('DateStyle') NOT LIKE 'ISO%'",
  },
]

async function requireExactTexts({ access }: RoutedCall, types: readonly string[]): Promise<void> {
  const relevant = lossySettings.filter((one) => types.some((type) => one.types.test(type)))
  if (relevant.length === 0) return
  const text = `SELECT 1 WHERE ${relevant.map(({ condition }) => condition).join(' OR ')}`
  const result = await access.tableless({ text, values: [] })
  if (textRows(access, result).length > 0)
    throw unsupportedSql(
      'The selected rows are passed as text, in which these settings change floats or times',
      'First SET extra_float_digits = 1 and DateStyle = ISO',
    )
}

/** Runs the query of the INSERT. @returns its rows as texts, and the number of its columns. */
async function selectRows(
  call: RoutedCall,
  insert: Insert,
): Promise<{ rows: TextRow[]; columnCount: number }> {
  const { access, plan } = call
  const { schema } = plan
  const { table } = targetOf(plan, insert)
  const { rowsMax } = access.router.set
  const source = insert.source as Query
  const branches = branchesOf(source)
  const selected = plan.results.get(branches[0] as Query)
  const names = insertedColumns(schema, insert)
  const count = selected?.isOpen === false ? selected.columns.length : names.length
  const aliases = Array.from({ length: count }, (_, at) => `holdfast_${at}`)
  const columns = schema.catalog.tables.get(table)
  const types = aliases.map((_, at) => columns?.find(({ name }) => name === names[at])?.type ?? '')
  await requireExactTexts(call, types)
  const outputs = types.map((type, at) => {
    // These types convert values of others in a way that their texts do not show.
    const isConverted =
      /^(smallint|integer|bigint|numeric|real|double precision|date|time|timestamp)\b/.test(type)
    return `${aliases[at]}${isConverted ? `::${type}` : ''}::text`
  })
  const query = [
    `SELECT ${outputs} FROM (`,
    source,
    `) AS holdfast_new (${aliases}) LIMIT ${rowsMax + 1}`,
  ]
  const rows = textRows(access, await call.run(compose(call, query, binaryCasts(call, branches))))
  if (rows.length > rowsMax)
    throw unsupportedSql(
      `The SELECT gives more than ${rowsMax} rows to distribute`,
      'Insert them in batches, or raise rowsMax',
    )
  return { rows, columnCount: count }
}

export async function insertSelected(call: RoutedCall, insert: Insert): Promise<SqlResult> {
  const { access, plan, request } = call
  const { schema } = plan
  const source = insert.source as Query
  await checkNewRows(call, insert, [])
  const { rows, columnCount } = await selectRows(call, insert)
  const withSource = (text: string, edits: readonly Edit[] = []) => ({
    ...request,
    ...render(plan.statement, request.values, [replace(source, ` ${text} `), ...edits]),
  })
  if (rows.length === 0) {
    const edits = tableEdits(plan, {
      names: namesOf(plan, request.values, []),
      values: request.values,
    })
    const outside = edits.filter(({ start }) => start < source.start || start > source.end)
    const nulls = Array(columnCount).fill('NULL')
    return runWithoutRows(access, withSource(`SELECT ${nulls} WHERE false`, outside))
  }
  const tuples = rows.map(
    (row) => `(${row.map((cell) => (cell === null ? 'NULL' : literalSql(schema, cell)))})`,
  )
  // The WITH stays only if a subquery in a later clause can use it.
  const isNeeded = [...plan.subqueries.keys()].some(
    (node) => node.kind === 'subquery' && node.start > source.end,
  )
  const edits = insert.with && !isNeeded ? [replace(insert.with, '')] : []
  return call.run(withSource(`VALUES ${tuples}`, edits))
}
