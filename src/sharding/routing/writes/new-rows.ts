/**
 * Finds the shard key and the physical table of each row of an INSERT. The database evaluates a key that is not a plain value,
 * such as a `Date` or `gen_random_uuid()`, and the row then states the result.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { findCounterProblem } from '../../guard/counters.ts'
import { type CanonicalKey, canonicalKey, type KeyKind, typeOfKind } from '../../map/shard-key.ts'
import { tableIndex } from '../../map/table-shards.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { Edit, Insert, Item, Query, Span, Values } from '../../sql/syntax/tree.ts'
import { descendants } from '../../sql/syntax/walk.ts'
import { equality, insertedColumns } from '../analysis/conditions.ts'
import { prove } from '../analysis/proof.ts'
import { ownCalls } from '../analysis/shape.ts'
import { compose, queryPrimaries, type RoutedCall, separated, textRows } from '../call.ts'
import { insertAt, replace } from '../physical.ts'
import type { TableUse } from '../plan.ts'
import { literalSql, type Schema } from '../schema.ts'
import { constantOf, type KeyPart, partsOf, storedPart } from '../values.ts'
import { requireRepeatable, targetOf } from './find-keys.ts'
import { requireStoredAsGiven } from './stored-keys.ts'

type Row = Values['rows'][number]

export interface NewRow {
  /** Absent for the rows of a SELECT, which all have these keys. */
  readonly row?: Row | undefined
  readonly key: CanonicalKey
  readonly tableKey: CanonicalKey
  readonly table: string
}

export interface NewRows {
  readonly rows: readonly NewRow[]
  readonly edits: readonly Edit[]
}

interface KeyColumn {
  readonly name: string
  readonly kind: KeyKind
  /** Its position in a row, or -1. */
  readonly at: number
}

/** Postgres allows 1,664 columns in a result. */
const cellsPerQuery = 1_000

export const isDefault = (cell: Item | undefined): boolean =>
  cell === undefined || (cell.expression.kind === 'literal' && cell.expression.type === 'default')

const missingKeyRefusal = (table: string, column: string): Error =>
  unsupportedSql(
    `The INSERT gives no value for ${table}.${column}, which chooses where the row is stored`,
    'Set it in the application, to a globally unique id if the database generated it',
  )

function keyColumns(schema: Schema, insert: Insert, { table }: TableUse): KeyColumn[] {
  const columns = insertedColumns(schema, insert)
  const kinds = [...schema.router.kinds, ...(schema.router.tableKinds.get(table) ?? [])]
  return [...schema.shardKey(table), ...schema.tableKey(table)].map((name, at) => ({
    name,
    kind: kinds[at] as KeyKind,
    at: columns.indexOf(name),
  }))
}

function newRow({ keyBounds, shards, table }: TableUse, parts: CanonicalKey, row?: Row): NewRow {
  const [key, tableKey] = [parts.slice(0, keyBounds.length), parts.slice(keyBounds.length)]
  return { row, key, tableKey, table: shards?.names[tableIndex(shards, tableKey)] ?? table }
}

/** @returns `undefined` if the rows come from a query that does not fix their keys. */
export async function placeRows(call: RoutedCall, insert: Insert): Promise<NewRows | undefined> {
  const placed = await findPlaces(call, insert)
  if (call.plan.schema.catalog.counters.size > 0) await requireDistinctIds(call, insert)
  const { isPostgres, shardKey, tableKey } = call.plan.schema
  if (isPostgres || placed === undefined) return placed
  const target = targetOf(call.plan, insert)
  for (const [at, name] of [...shardKey(target.table), ...tableKey(target.table)].entries()) {
    const parts = placed.rows.map((row) => [...row.key, ...row.tableKey][at] as KeyPart)
    await requireStoredAsGiven(call, target, name, parts)
  }
  return placed
}

/** Whether a row leaves the column at this position to its counter. On MySQL, NULL and 0 do so too. */
function usesCounter(call: RoutedCall, source: Query | undefined, at: number): boolean {
  if (!source || at < 0) return true
  if (source.kind === 'set operation')
    return [source.left, source.right].some((side) => usesCounter(call, side, at))
  const rows = source.kind === 'values' ? source.rows : [{ cells: source.outputs }]
  return rows.some(({ cells }) => {
    if (cells.slice(0, at).some(({ expression }) => expression.kind === 'star')) return false
    const cell = cells[at]
    if (!cell || isDefault(cell)) return true
    const { expression } = cell
    if (call.plan.schema.isPostgres)
      return expression.kind === 'call' && expression.name === 'nextval'
    const value = constantOf(expression, call.request.values, 'integer')
    return !value || value === '0'
  })
}

async function requireDistinctIds(call: RoutedCall, insert: Insert): Promise<void> {
  const { schema } = call.plan
  const { router, catalog } = schema
  if (router.set.guard === false) return
  const { table } = targetOf(call.plan, insert)
  for (const columns of catalog.uniqueKeys.get(table) ?? []) {
    const id = `${table}.${columns}`
    if (!catalog.counters.has(id)) continue
    const at = insertedColumns(schema, insert).indexOf(schema.fold(String(columns)))
    const problem =
      usesCounter(call, insert.source, at) && (await findCounterProblem(router, catalog, id))
    if (problem)
      throw new InvalidArgumentError(`The INSERT gives no value for ${id}, and ${problem}.`)
  }
}

async function findPlaces(call: RoutedCall, insert: Insert): Promise<NewRows | undefined> {
  const { plan, request } = call
  const { schema } = plan
  const { source } = insert
  const target = targetOf(plan, insert)
  const columns = keyColumns(schema, insert, target)
  if (source === undefined) throw missingKeyRefusal(target.table, columns[0]?.name ?? '')
  if (source.kind !== 'values' || source.limit || source.offset) {
    const parts = columns.map((column) => selectedPart(call, insert, column))
    return parts.every((part) => part !== undefined)
      ? { rows: [newRow(target, parts)], edits: [] }
      : undefined
  }
  const edits: Edit[] = []
  const byColumn = new Map<string, (KeyPart | undefined)[]>()
  for (const column of columns) {
    const { name, kind, at } = column
    if (byColumn.has(name)) continue
    const parts = source.rows.map(
      ({ cells }) =>
        cells[at] && storedPart(constantOf(cells[at].expression, request.values, kind), kind),
    )
    byColumn.set(name, parts)
    if (!parts.includes(undefined)) continue
    const open = [...source.rows.entries()].filter(([index]) => parts[index] === undefined)
    const results = await evaluate(
      call,
      insert,
      column,
      open.map(([, { cells }]) => cells[at]),
    )
    if (at < 0) edits.push(insertAt(insert.columns.at(-1)?.end ?? 0, `, ${schema.quote(name)}`))
    for (const [position, [index, { cells, end }]] of open.entries()) {
      parts[index] = results[position]
      const literal = literalSql(schema, results[position] as KeyPart)
      edits.push(cells[at] ? replace(cells[at], literal) : insertAt(end - 1, `, ${literal}`))
    }
  }
  const partsAt = (index: number) =>
    columns.map(({ name }) => byColumn.get(name)?.[index] as KeyPart)
  return { rows: source.rows.map((row, index) => newRow(target, partsAt(index), row)), edits }
}

function selectedPart({ plan, request }: RoutedCall, { source }: Insert, { at, kind }: KeyColumn) {
  const result = source && plan.results.get(source)
  if (source?.kind !== 'select' || !result || result.isOpen) return undefined
  const hasStar = source.outputs.slice(0, at).some(({ expression }) => expression.kind === 'star')
  const output = hasStar ? undefined : source.outputs[at]
  const term = result.columns[at]
  if (term?.domain !== typeOfKind(kind))
    return output && storedPart(constantOf(output.expression, request.values, kind), kind)
  const bound = prove(plan.schema, { parent: undefined, conditions: equality(term, term) }).boundOf(
    term,
  )
  const parts = partsOf(plan.schema, bound, request.values, kind)
  return parts?.length === 1 ? parts[0] : undefined
}

/** A sequence counts in each database on its own, so its numbers cannot be keys. */
async function readDefault(
  { access, plan }: RoutedCall,
  insert: Insert,
  column: string,
): Promise<string> {
  const { schema } = plan
  const { table, shards } = targetOf(plan, insert)
  if (!schema.isPostgres || !insert.columns[0]) throw missingKeyRefusal(table, column)
  const found = await queryPrimaries(access, access.keys[0] ? [access.keys[0]] : 'any', () => ({
    text: `SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
      WHERE adrelid = to_regclass($1) AND attname = $2 AND attgenerated = ''`,
    values: [schema.quote(shards?.names[0] ?? table), column],
  }))
  const text = textRows(access, found)[0]?.[0]
  if (!text || text.includes('nextval(')) throw missingKeyRefusal(table, column)
  return text
}

async function evaluate(
  call: RoutedCall,
  insert: Insert,
  { name, kind }: KeyColumn,
  cells: readonly (Item | undefined)[],
): Promise<KeyPart[]> {
  const { schema, targets, statement } = call.plan
  const table = insert.table.name.name
  // Evaluating it would run the writes of WITH.
  if (targets.size > 1 || statement.tree !== insert) throw missingKeyRefusal(table, name)
  // In an INSERT of MySQL, a subquery locks the newest rows, and a column means a value of the new row.
  const nodes = schema.isPostgres
    ? []
    : cells.flatMap((cell) => (cell ? descendants(cell.expression) : []))
  if (nodes.some((node) => node.kind === 'table' || node.kind === 'column'))
    throw unsupportedSql(
      `The INSERT takes the key ${table}.${name} from another column`,
      'Select it first, and pass it as a value',
    )
  const calls = cells.flatMap((cell) => (cell ? ownCalls(cell.expression) : []))
  if (calls.some((one) => schema.catalog.setReturning.has(one.name)))
    throw unsupportedSql(
      `The INSERT takes the key ${table}.${name} from a function that returns a set`,
      'Write SELECT in place of VALUES',
    )
  requireRepeatable(call.plan, insert)
  const fallback = cells.some(isDefault) ? await readDefault(call, insert, name) : ''
  const declared = schema.catalog.tables.get(table)?.find((column) => column.name === name)?.type
  // Unlike an assignment, a cast cuts a long text, and on MySQL turns any text into a number.
  const text = schema.isPostgres ? 'text' : 'CHAR'
  const type = kind === 'date' ? kind : (schema.isPostgres && kind !== 'text' && declared) || text
  const parts: KeyPart[] = []
  for (let from = 0; from < cells.length; from += cellsPerQuery) {
    const outputs = cells
      .slice(from, from + cellsPerQuery)
      .map((cell, at) => [
        'CAST(CAST(',
        isDefault(cell) ? fallback : (cell as Span),
        ` AS ${type}) AS ${text}) AS holdfast_${at}`,
      ])
    const result = await call.run(compose(call, ['SELECT ', ...separated(outputs, ', ')]))
    for (const value of textRows(call.access, result).flat()) {
      if (value === null) throw missingKeyRefusal(table, name)
      parts.push(...canonicalKey(value, [kind], `the key ${table}.${name}`))
    }
  }
  return parts
}
