/**
 * The values that a write gives to columns, as SQL that other queries can evaluate.
 */

import type { QueryColumn } from '../../../query/logical-catalog.ts'
import type { IndexInput } from '../../../query/unique-indexes.ts'
import { loadParser } from '../../../sql/syntax/parser.ts'
import type { Assignment, Expression, Insert, Item, Select } from '../../../sql/syntax/tree.ts'
import { cellAt, descendants, type SyntaxNode } from '../../../sql/syntax/walk.ts'
import { isVolatile } from '../../../sql/volatile.ts'
import { fieldsOf, insertedColumns } from '../../analysis/conditions.ts'
import type { Parts, RoutedCall } from '../../call.ts'
import type { Plan } from '../../plan.ts'
import { literalSql, type Schema } from '../../schema.ts'
import { constantOf } from '../../values.ts'
import { isDefault, type NewRow } from '../new-rows.ts'

export interface Value {
  readonly sql: Parts
  /** False also if only the database can tell. */
  readonly isNull: boolean
  /** Set if the database has printed it. Equal texts are equal values. */
  readonly text?: string
}

/** By the name of the column. A value that no query can predict is absent. */
export type RowValues = ReadonlyMap<string, Value>

const isBinary = ({ isPostgres }: Schema, { type }: QueryColumn): boolean =>
  !isPostgres && /^\w*(binary|blob)\b/.test(type)

/** What the column would store, such as a rounded number. On MySQL a text gets the column's collation. */
export function storedSql(schema: Schema, column: QueryColumn, value: Parts): Parts {
  const { type, declaredType, collation } = column
  // A cast would cut a text that an assignment rejects.
  if (schema.isPostgres)
    return ['(', ...value, `)::${declaredType.replace(/^(character varying)\(\d+\)/, '$1')}`]
  const cast = (target: string): Parts => ['CAST(', ...value, ` AS ${target})`]
  if (collation) {
    const text = type.startsWith('char') ? ['RTRIM(', ...value, ')'] : value
    return ['(CONVERT(', ...text, ` USING ${collation.split('_')[0]}) COLLATE ${collation})`]
  }
  if (isBinary(schema, column)) return cast(type.startsWith('binary') ? type : 'BINARY')
  if (/^(tiny|small|medium|big)?int\b/.test(type)) return cast('DECIMAL(20)')
  // Bits are given as a number or as bytes.
  if (type.startsWith('bit')) return ['CAST(CONV(HEX(', ...value, '), 16, 10) AS UNSIGNED)']
  const [target] = /^(date|datetime|timestamp|time|decimal|json)\b(\(.*\))?/.exec(type) ?? []
  return target ? cast(target.replace('timestamp', 'datetime')) : ['(', ...value, ')']
}

/** An output that `printedValue` reads. */
export function printSql(schema: Schema, column: QueryColumn, value: Parts): Parts {
  const stored = storedSql(schema, column, value)
  if (schema.isPostgres) return [...stored, '::text']
  return [isBinary(schema, column) ? 'HEX(' : 'CONCAT(', ...stored, ')']
}

export function printedValue(schema: Schema, column: QueryColumn, text: string | null): Value {
  if (text === null) return { sql: storedSql(schema, column, ['NULL']), isNull: true, text: 'NULL' }
  const isBits = !schema.isPostgres && column.type.startsWith('bit')
  const quoted = isBinary(schema, column) ? `X'${text}'` : literalSql(schema, text)
  const literal = isBits ? text : quoted
  return { sql: storedSql(schema, column, [literal]), isNull: false, text: literal }
}

/** Whether a query can compute this node beforehand, with the same result and no effect. Its operands are not judged. */
export function isPredictable({ catalog }: Schema, node: SyntaxNode): boolean {
  if (node.kind !== 'call') return node.kind !== 'variable'
  const isStateful = /^(last_insert_id|currval|lastval|default)$/.test(node.name)
  return !(
    isStateful ||
    isVolatile(node) ||
    catalog.userFunctions.has(node.name) ||
    catalog.setReturning.has(node.name)
  )
}

export const cellOf = (
  schema: Schema,
  insert: Insert,
  { row }: NewRow,
  column: string,
): Item | undefined => cellAt(row, insertedColumns(schema, insert).indexOf(schema.fold(column)))

function isKnownNull(source: Item | string, values: readonly unknown[]): boolean {
  if (typeof source === 'string') return source === 'NULL'
  const constant = constantOf(source.expression, values, 'text')
  return constant === null || constant === undefined
}

/**
 * The values that an INSERT proposes for these columns.
 * @param accepts whether a query may evaluate this part of a cell.
 */
export function proposedValues(
  { plan: { schema }, request }: RoutedCall,
  insert: Insert,
  row: NewRow,
  columns: readonly IndexInput[],
  accepts = (node: SyntaxNode): boolean => isPredictable(schema, node),
): RowValues {
  const table = insert.table.name.name
  const keyNames = [...schema.shardKey(table), ...schema.tableKey(table)]
  function sourceOf({ name, defaultSql }: IndexInput): Item | string | undefined {
    // A computed key has been evaluated already.
    const part = [...row.key, ...row.tableKey][keyNames.indexOf(schema.fold(name))]
    if (part !== undefined) return literalSql(schema, part)
    const cell = cellOf(schema, insert, row, name)
    if (!cell || isDefault(cell)) return row.row && defaultSql
    const isKnown = descendants(cell.expression).every(
      (node) => node.kind !== 'column' && node.kind !== 'table' && accepts(node),
    )
    return isKnown ? cell : undefined
  }
  const values = new Map<string, Value>()
  for (const column of columns) {
    const source = sourceOf(column)
    if (source === undefined) continue
    const isNull = isKnownNull(source, request.values)
    values.set(column.name, { sql: storedSql(schema, column, [source]), isNull })
  }
  return values
}

/** The fields of `(x, y)` or `ROW(x, y)`. The tree has no positions for them, so they are parsed as a list of outputs. */
async function splitRow({ statement }: Plan, row: Item): Promise<Item[]> {
  const { expression, start, end } = row
  const text = statement.text.slice(start, end)
  const [opening] = /^(row\s*)?\(/i.exec(text) ?? []
  if (expression.kind !== 'operation' || expression.operator !== 'row' || !opening) return []
  const keyword = 'SELECT '
  const list = text.slice(opening.length, -1)
  const [parsed] = (await loadParser('postgres'))(keyword + list)
  const offset = start + opening.length - keyword.length
  const { outputs } = (parsed as { readonly tree: Select }).tree
  // Further parentheses enclose the whole row.
  const fields = fieldsOf(expression)
  if (outputs.length !== fields.length) return []
  return outputs.map((output, at) => ({
    start: output.start + offset,
    end: output.end + offset,
    expression: fields[at] as Expression,
  }))
}

/**
 * What a SET assigns, by the folded name of the column and in the order of the text. The value is `undefined` if it is only a part
 * of a subquery's row, or is assigned to only a part of the column.
 */
export async function assignedItems(
  plan: Plan,
  assignments: readonly Assignment[],
): Promise<Map<string, Item | undefined>> {
  const items = new Map<string, Item | undefined>()
  for (const { columns, value } of assignments) {
    const before = plan.statement.text.slice(columns.at(-1)?.end, value.start)
    const isList = before.includes(')')
    const fields = isList ? await splitRow(plan, value) : [value]
    for (const [at, { path }] of columns.entries()) {
      const name = plan.schema.fold(path.at(-1)?.name ?? '')
      const isPartial = before.includes('[') || items.has(name)
      items.set(name, isPartial ? undefined : fields[at])
    }
  }
  return items
}

/** On MySQL an assignment sees the earlier ones, which a query does not. */
export function readsAssigned(
  { fold, isPostgres }: Schema,
  assigned: ReadonlyMap<string, unknown>,
  target: string,
  node: SyntaxNode,
): boolean {
  if (isPostgres || node.kind !== 'column') return false
  const names = [...assigned.keys()]
  return names.slice(0, names.indexOf(target)).includes(fold(node.path.at(-1)?.name ?? ''))
}
