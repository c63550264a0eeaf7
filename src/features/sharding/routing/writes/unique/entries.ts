/**
 * From rows to their entries in an index. The database evaluates the index's own expressions, condition and generated columns.
 */

import type { ShardView } from '../../../map/router.ts'
import type { IndexInput, UniqueIndex } from '../../../query/unique-indexes.ts'
import type { SqlRequest } from '../../../sql/pool/types.ts'
import { unsupportedSql } from '../../../sql/refusal.ts'
import { render } from '../../../sql/syntax/render.ts'
import {
  type Parts,
  queryPrimaries,
  type RoutedCall,
  separated,
  type TextRow,
  textRows,
} from '../../call.ts'
import type { Schema } from '../../schema.ts'
import type { Keys } from '../../values.ts'
import type { Place } from '../new-rows.ts'
import { isPlain } from './indexes.ts'
import { type RowValues, storedSql, type Value } from './values.ts'

export interface PlacedValues {
  readonly place: Place
  readonly values: RowValues
}

export interface Entry {
  readonly place: Place
  /** One for each element of the index. */
  readonly values: readonly Value[]
}

export const rowsPerQuery = 500

export function batchesOf<Item>(items: readonly Item[], size: number): Item[][] {
  const count = Math.ceil(items.length / size)
  return Array.from({ length: count }, (_, at) => items.slice(at * size, (at + 1) * size))
}

/** Reads what a unique index would see. The statement's WITH is left out, because it may write. */
export async function queryNewest(
  { access, plan, request }: RoutedCall,
  scope: Keys | 'all',
  partsFor: (view: ShardView) => Parts,
): Promise<TextRow[]> {
  const requestFor = (view: ShardView) => ({
    ...render(plan.statement, request.values, [], partsFor(view)),
    isPrepared: request.isPrepared,
  })
  return textRows(access, await queryPrimaries(access, scope, requestFor, access.readUnique))
}

/** The process holds the indexed columns of so many rows of one write. */
const changedRowsMax = 1_000_000
export const rowsMaxSql: string = `${changedRowsMax + 1}`

/** Runs a query for the rows that a write will store. Its LIMIT is `rowsMaxSql`, or that of the write. */
export async function readChangedRows(
  { access }: RoutedCall,
  scope: Keys | 'all',
  requestFor: (view: ShardView) => SqlRequest,
): Promise<TextRow[]> {
  const rows = textRows(access, await queryPrimaries(access, scope, requestFor, access.readUnique))
  if (rows.length <= changedRowsMax) return rows
  throw unsupportedSql(
    `The statement sets unique values in more than ${changedRowsMax} rows, which other shards must be asked for`,
    'Write them in batches',
  )
}

/**
 * A query that gives these rows.
 * @param columns the name of each column, and an expression over the table whose collation it gets.
 */
export function rowsSql(
  { isPostgres, quote }: Schema,
  table: string,
  columns: readonly (readonly [name: string, like: string])[],
  rows: readonly (readonly Parts[])[],
): Parts {
  const outputs = columns.map(([name, like]) => `${like} AS ${name}`)
  const empty = `SELECT ${outputs} FROM ${quote(table)} WHERE false UNION ALL `
  const lists = rows.map((cells) => separated(cells, ', '))
  if (isPostgres) return [`${empty}VALUES (`, ...separated(lists, '), ('), ')']
  return [`${empty}SELECT `, ...separated(lists, ' UNION ALL SELECT ')]
}

/** An output that `evaluatedValue` turns into a literal of the expression's own type. */
export const literalOutputSql = (isPostgres: boolean, sql: string): string =>
  isPostgres
    ? `format('%L::%s', ${sql}, format_type(pg_typeof(${sql}), -1))`
    : `CONCAT(CHARSET(${sql}), ' ', COLLATION(CONCAT(${sql})), ' ', HEX(CONCAT(${sql})))`

/** A query that gives the inputs of these rows as if they were stored in the table. */
function inputsSql(schema: Schema, { inputs }: UniqueIndex, rows: readonly PlacedValues[]): Parts {
  const { isPostgres, quote } = schema
  const table = rows[0]?.place.table ?? ''
  // MySQL refuses to combine two explicit collations, where those of columns give way. As bytes, a text takes its column's.
  const isBytes = ({ collation }: IndexInput): boolean => !isPostgres && collation !== ''
  const cells = rows.map(({ values }, at) => [
    [`${at}`],
    ...inputs.map((input) => {
      const sql = values.get(input.name)?.sql ?? []
      return isBytes(input) ? ['UNHEX(HEX(', ...sql, '))'] : sql
    }),
  ])
  const columns = inputs.map(
    (input) =>
      [quote(input.name), isPostgres || isBytes(input) ? quote(input.name) : 'NULL'] as const,
  )
  return rowsSql(schema, table, [['holdfast_at', '0'], ...columns], cells)
}

function evaluationSql(schema: Schema, index: UniqueIndex, rows: readonly PlacedValues[]): Parts {
  const { generated, elements } = index
  let source = inputsSql(schema, index, rows)
  for (const { column, sql } of generated) {
    const output = [...storedSql(schema, column, [sql]), ` AS ${schema.quote(column.name)}`]
    source = ['SELECT holdfast_row.*, ', ...output, ' FROM (', ...source, ') AS holdfast_row']
  }
  const condition = index.condition?.sql ?? 'true'
  // Postgres may compute an output before the condition, and an expression may fail for a row that is not in the index.
  const outputs = elements.map(
    ({ sql }, at) =>
      `CASE WHEN ${condition} THEN ${literalOutputSql(schema.isPostgres, sql)} END AS holdfast_${at}`,
  )
  return [
    `SELECT CONCAT(holdfast_at), ${outputs} FROM (`,
    ...source,
    `) AS holdfast_row WHERE ${condition}`,
  ]
}

function mysqlLiteral(output: string): string {
  const [charset, collation = '', hex = ''] = output.split(' ')
  if (collation === 'binary') return `X'${hex}'`
  // Numbers and times have no character set. As a text, a large number would be compared as a float.
  const text = Buffer.from(hex, 'hex').toString('latin1')
  if (charset === 'binary')
    return /^-?[\d.]+(e[+-]?\d+)?$/.test(text) ? text : `'${text.replace(/[^\w .:-]/g, '')}'`
  return `(_${charset} X'${hex}' COLLATE ${collation})`
}

export function evaluatedValue(isPostgres: boolean, output: string | null): Value {
  const text = isPostgres || output === null ? (output ?? 'NULL') : mysqlLiteral(output)
  return { sql: [text], isNull: text.startsWith('NULL'), text }
}

/** @returns for each row its entry, or `undefined` if it cannot conflict or one of its values is unknown. */
export async function entriesOf(
  call: RoutedCall,
  index: UniqueIndex,
  rows: readonly PlacedValues[],
): Promise<(Entry | undefined)[]> {
  const { schema } = call.plan
  const known = rows.filter(({ values }) => index.inputs.every(({ name }) => values.has(name)))
  const found = new Map<PlacedValues | undefined, readonly Value[]>()
  if (isPlain(index)) {
    for (const row of known)
      found.set(
        row,
        index.elements.map(({ column = '' }) => row.values.get(column) as Value),
      )
  } else {
    for (const batch of batchesOf(known, rowsPerQuery)) {
      const scope = batch.slice(0, 1).map(({ place }) => place.key)
      const results = await queryNewest(call, scope, () => evaluationSql(schema, index, batch))
      for (const [at, ...outputs] of results)
        found.set(
          batch[Number(at)],
          outputs.map((output) => evaluatedValue(schema.isPostgres, output)),
        )
    }
  }
  return rows.map((row) => {
    const values = found.get(row)
    const mayConflict = values && (index.areNullsEqual || !values.some(({ isNull }) => isNull))
    return mayConflict ? { place: row.place, values } : undefined
  })
}
