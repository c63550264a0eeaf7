/**
 * The values that a plain INSERT takes from queries. Routing has confined those to the database of the new rows, so that database
 * runs them once beforehand.
 */
import type { IndexInput } from '../../../query/unique-indexes.ts'
import type { Edit, Insert, Item, Select } from '../../../sql/syntax/tree.ts'
import { childrenOf, descendants, type SyntaxNode } from '../../../sql/syntax/walk.ts'
import { insertedColumns } from '../../analysis/conditions.ts'
import { compose, type Parts, type RoutedCall, separated } from '../../call.ts'
import { insertAt, namesOf, tableEdits } from '../../physical.ts'
import type { NewRow } from '../new-rows.ts'
import {
  batchesOf,
  type PlacedValues,
  readChangedRows,
  rowsMaxSql,
  rowsPerQuery,
} from './entries.ts'
import {
  cellOf,
  isPredictable,
  printedValue,
  printSql,
  proposedValues,
  type Value,
} from './values.ts'

/** On MySQL, a column outside of a subquery means a value of the new row. */
const readsNewRow = (node: SyntaxNode): boolean =>
  node.kind === 'column' || (node.kind !== 'subquery' && childrenOf(node).some(readsNewRow))

function run(call: RoutedCall, { key }: NewRow, parts: Parts, edits: readonly Edit[] = []) {
  const {
    plan,
    request: { values },
  } = call
  const naming = { names: namesOf(plan, values), values, probe: 'plain' } as const
  return readChangedRows(call, [key], (view) =>
    compose(call, parts, [...tableEdits(plan, { ...naming, view }), ...edits]),
  )
}

async function selectedRows(
  call: RoutedCall,
  insert: Insert,
  source: Select,
  place: NewRow,
  inputs: readonly IndexInput[],
): Promise<PlacedValues[]> {
  const { schema, results } = call.plan
  const names = insertedColumns(schema, insert).slice(0, results.get(source)?.columns.length)
  const columns = schema.catalog.tables.get(insert.table.name.name) ?? []
  const hasStar = source.outputs.some(({ expression }) => expression.kind === 'star')
  // Only in its INSERT does Postgres give a selected parameter the type of its column.
  const casts = source.outputs.flatMap(({ expression, end }, at) => {
    const type = columns.find(({ name }) => name === names[at])?.declaredType
    return schema.isPostgres && expression.kind === 'parameter' ? insertAt(end, `::${type} `) : []
  })
  const given = inputs.map((input) => {
    const at = names.indexOf(schema.fold(input.name))
    return at < 0 ? input.defaultSql : `holdfast_${at}`
  })
  if ((hasStar && casts.length > 0) || given.includes(undefined)) return []
  const outputs = inputs.flatMap((input, at) => [
    ', ',
    ...printSql(schema, input, [given[at] ?? '']),
    ` AS holdfast_value_${at}`,
  ])
  const parts = [
    'SELECT 1 AS holdfast_row',
    ...outputs,
    ` FROM (WITH holdfast_new (${names.map((_, at) => `holdfast_${at}`)}) AS (`,
    source,
    `) SELECT * FROM holdfast_new) AS holdfast_row LIMIT ${rowsMaxSql}`,
  ]
  return (await run(call, place, parts, casts)).map(([, ...texts]) => ({
    place,
    values: new Map(
      inputs.map((input, at) => [input.name, printedValue(schema, input, texts[at] ?? null)]),
    ),
  }))
}

/** The rows that the statement inserts, with the values of these columns as far as they can be known. */
export async function insertedValues(
  call: RoutedCall,
  insert: Insert,
  rows: readonly NewRow[],
  inputs: readonly IndexInput[],
): Promise<PlacedValues[]> {
  const { schema, targets, statement, locking } = call.plan
  const { source } = insert
  const [first] = rows
  const proposed = rows.map((place) => ({
    place,
    values: new Map<string, Value>(proposedValues(call, insert, place, inputs)),
  }))
  const canRepeat = (node: SyntaxNode) =>
    descendants(node).every((one) => isPredictable(schema, one))
  const common = insert.with?.tables.map(({ body }) => body) ?? []
  // The query would run the writes of WITH, and without its locks it could choose other rows.
  const isAlone = statement.tree === insert && targets.size === 1 && locking.length === 0
  if (!first || !isAlone || insert.conflict || !common.every(canRepeat)) return proposed
  if (source?.kind === 'select')
    return canRepeat(source) ? selectedRows(call, insert, source, first, inputs) : []
  const isQuery = ({ expression }: Item) =>
    descendants(expression).some(({ kind }) => kind === 'table') &&
    canRepeat(expression) &&
    !readsNewRow(expression)
  const open = proposed.flatMap(({ place, values }) =>
    inputs.flatMap((input) => {
      const cell = values.has(input.name) ? undefined : cellOf(schema, insert, place, input.name)
      return cell && isQuery(cell) ? { values, input, cell } : []
    }),
  )
  for (const batch of batchesOf(open, rowsPerQuery)) {
    const outputs = batch.map(({ input, cell }, at) => [
      ...printSql(schema, input, [cell]),
      ` AS holdfast_${at}`,
    ])
    const [texts = []] = await run(call, first, ['SELECT ', ...separated(outputs, ', ')])
    for (const [at, { values, input }] of batch.entries())
      values.set(input.name, printedValue(schema, input, texts[at] ?? null))
  }
  return proposed
}
