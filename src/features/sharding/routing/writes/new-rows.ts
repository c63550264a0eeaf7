/**
 * Finds the shard key and the physical table of each row of an INSERT. The database evaluates a key that is not a plain value,
 * such as a `Date` or `gen_random_uuid()`, and the row then states the result.
 *
 *     INSERT INTO users (id) VALUES (gen_random_uuid())
 *       → SELECT gen_random_uuid()
 *       → INSERT INTO users (id) VALUES ('0b7e…')
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { findCounterProblem } from '../../guard/counters.ts'
import {
  type CanonicalKey,
  canonicalKey,
  type KeyKind,
  keyText,
  typeOfKind,
} from '../../map/shard-key.ts'
import { tableIndex } from '../../map/table-shards.ts'
import { type List, lazyList, pagesOf, some } from '../../sql/list.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { Edit, Insert, Item, Query, Row, Span, Values } from '../../sql/syntax/tree.ts'
import { cellAt, descendants } from '../../sql/syntax/walk.ts'
import { equality, insertedColumns } from '../analysis/conditions.ts'
import { prove } from '../analysis/proof.ts'
import { ownCalls } from '../analysis/shape.ts'
import {
  type BoundStatement,
  compose,
  queryPrimaries,
  type RoutedCall,
  separated,
  textRows,
} from '../call.ts'
import { insertAt, replace } from '../physical.ts'
import type { Plan, TableUse } from '../plan.ts'
import { literalSql, type Schema } from '../schema.ts'
import { constantOf, type KeyPart, partsOf, storedPart } from '../values.ts'
import { requireRepeatable, targetOf } from './find-keys.ts'
import { requireFit, requireNoAutoIncrement } from './stored-keys.ts'

/** Where a row is stored. */
export interface Place {
  readonly key: CanonicalKey
  readonly tableKey: CanonicalKey
  /** The physical table. */
  readonly table: string
}

export interface NewRow extends Place {
  /** Absent for the rows of a SELECT, which all have these keys. */
  readonly row?: Row | undefined
}

export interface NewRows {
  readonly rows: List<NewRow>
  /** Each once, in the order of their first rows. */
  readonly places: readonly Place[]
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

/** @param parts those of the shard key, and then those of the table key. */
export function placeOf({ keyBounds, shards, table }: TableUse, parts: CanonicalKey): Place {
  const key = parts.slice(0, keyBounds.length)
  const tableKey = parts.slice(keyBounds.length)
  return { key, tableKey, table: shards?.names[tableIndex(shards, tableKey)] ?? table }
}

const partsAt = (places: readonly Place[], at: number): KeyPart[] =>
  places.map(({ key, tableKey }) => (key[at] ?? tableKey[at - key.length]) as KeyPart)

function fitting({ plan }: BoundStatement, insert: Insert, placed: NewRows): NewRows {
  const { schema } = plan
  if (schema.isPostgres) return placed
  const target = targetOf(plan, insert)
  for (const [at, { name }] of keyColumns(schema, insert, target).entries())
    requireFit(schema, target, name, partsAt(placed.places, at))
  return placed
}

/** Refuses values that a database would generate, and that could repeat in another. */
export async function checkNewRows(
  call: RoutedCall,
  insert: Insert,
  places: readonly Place[],
): Promise<void> {
  const { plan } = call
  if (plan.schema.catalog.counters.size > 0) await requireDistinctIds(call, insert)
  if (plan.schema.isPostgres) return
  const target = targetOf(plan, insert)
  for (const [at, { name }] of keyColumns(plan.schema, insert, target).entries())
    if (partsAt(places, at).includes(0n)) await requireNoAutoIncrement(call, target, name)
}

/** Whether a row leaves the column at this position to its counter. On MySQL, NULL and 0 do so too. */
function usesCounter(call: RoutedCall, source: Query | undefined, at: number): boolean {
  if (!source || at < 0) return true
  if (source.kind === 'set operation')
    return [source.left, source.right].some((side) => usesCounter(call, side, at))
  const samples = source.kind === 'values' ? source.samples : [{ cells: source.outputs }]
  const hasStar = samples.some(({ cells }) =>
    cells.slice(0, at).some(({ expression }) => expression.kind === 'star'),
  )
  if (hasStar) return false
  // Only on MySQL does it depend on the values.
  const needsAll = source.kind === 'values' && !call.plan.schema.isPostgres
  return some<Pick<Row, 'cells'>>(needsAll ? source.rows : samples, ({ cells }) => {
    const cell = cells.at(at)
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
    if (!usesCounter(call, insert.source, at)) continue
    const problem = await findCounterProblem(router, catalog, id)
    if (problem)
      throw new InvalidArgumentError(`The INSERT gives no value for ${id}, and ${problem}.`)
  }
}

/** The column's value in a row, if it is a plain one. */
function givenPart(row: Row, { at, kind }: KeyColumn, values: readonly unknown[]) {
  const cell = cellAt(row, at)
  return cell && storedPart(constantOf(cell.expression, values, kind), kind)
}

/** @returns `selected` if the rows come from a query that does not fix their keys, and `computed` if `computeRows` must find them. */
export function placeRows(
  bound: BoundStatement,
  insert: Insert,
): NewRows | 'selected' | 'computed' {
  const { plan, request } = bound
  const { source } = insert
  const target = targetOf(plan, insert)
  const columns = keyColumns(plan.schema, insert, target)
  if (source === undefined) throw missingKeyRefusal(target.table, columns[0]?.name ?? '')
  if (source.kind !== 'values' || source.limit || source.offset) {
    const parts = columns.map((column) => selectedPart(bound, insert, column))
    if (!parts.every((part) => part !== undefined)) return 'selected'
    const places = [placeOf(target, parts)]
    return fitting(bound, insert, { rows: places, places, edits: [] })
  }
  const placed = placeEach(target, source.rows, (row) =>
    columns.map((column) => givenPart(row, column, request.values)),
  )
  if (placed) return fitting(bound, insert, placed)
  for (const column of columns) {
    const open = openRows(source.rows, column, request.values)
    if (open.length > 0)
      requireComputable(plan, insert, column.name, cellsOf(source.rows, open, column))
  }
  return 'computed'
}

/** `undefined` if a part of a key is unknown. */
function placeEach(
  target: TableUse,
  rows: List<Row>,
  partsOfRow: (row: Row, index: number) => readonly (KeyPart | undefined)[],
): NewRows | undefined {
  const byText = new Map<string, Place>()
  const byRow = new Array<Place>(rows.length)
  for (let index = 0; index < rows.length; index++) {
    const parts = partsOfRow(rows.at(index) as Row, index)
    if (!parts.every((part) => part !== undefined)) return undefined
    const text = keyText(parts)
    const place = byText.get(text) ?? placeOf(target, parts)
    byText.set(text, place)
    byRow[index] = place
  }
  return { rows: withPlaces(rows, byRow), places: [...byText.values()], edits: [] }
}

const withPlaces = (rows: List<Row>, places: readonly Place[]): List<NewRow> =>
  lazyList(rows.length, (index) => {
    const { key, tableKey, table } = places[index] as Place
    return { row: rows.at(index), key, tableKey, table }
  })

/** The indexes of the rows that have no plain value in this column. */
function openRows(rows: List<Row>, column: KeyColumn, values: readonly unknown[]): number[] {
  const open: number[] = []
  for (let index = 0; index < rows.length; index++)
    if (givenPart(rows.at(index) as Row, column, values) === undefined) open.push(index)
  return open
}

type Cells = List<Item | undefined>

const cellsOf = (rows: List<Row>, indexes: readonly number[], { at }: KeyColumn): Cells =>
  lazyList(indexes.length, (position) => cellAt(rows.at(indexes[position] as number), at))

/** Lets a database compute the keys that are not plain values. The edits put the results in their place. */
export async function computeRows(call: RoutedCall, insert: Insert): Promise<NewRows> {
  const { plan, request } = call
  const { schema } = plan
  const { rows } = insert.source as Values
  const target = targetOf(plan, insert)
  const columns = keyColumns(schema, insert, target)
  const edits: Edit[] = []
  const computed = new Map<string, KeyPart[]>()
  for (const column of columns) {
    const { name, at } = column
    if (computed.has(name)) continue
    const parts = new Array<KeyPart>(rows.length)
    computed.set(name, parts)
    const open = openRows(rows, column, request.values)
    if (open.length === 0) continue
    const results = await evaluate(call, insert, column, cellsOf(rows, open, column))
    if (at < 0) edits.push(insertAt(insert.columns.at(-1)?.end ?? 0, `, ${schema.quote(name)}`))
    for (const [position, index] of open.entries()) {
      const row = rows.at(index) as Row
      const cell = cellAt(row, at)
      parts[index] = results[position] as KeyPart
      const literal = literalSql(schema, parts[index])
      edits.push(cell ? replace(cell, literal) : insertAt(row.end - 1, `, ${literal}`))
    }
  }
  const placed = placeEach(target, rows, (row, index) =>
    columns.map(
      (column) => computed.get(column.name)?.[index] ?? givenPart(row, column, request.values),
    ),
  )
  return fitting(call, insert, { ...(placed as NewRows), edits })
}

function selectedPart(
  { plan, request }: BoundStatement,
  { source }: Insert,
  { at, kind }: KeyColumn,
) {
  const result = source && plan.results.get(source)
  if (source?.kind !== 'select' || !result || result.isOpen) return undefined
  const hasStar = source.outputs.slice(0, at).some(({ expression }) => expression.kind === 'star')
  const output = hasStar ? undefined : source.outputs[at]
  const term = result.columns[at]
  if (term?.domain !== typeOfKind(kind))
    return output && storedPart(constantOf(output.expression, request.values, kind), kind)
  // A column that equals itself is not null, so the conditions of its own region hold.
  const proof = prove(plan.schema, { parent: undefined, conditions: equality(term, term) })
  const bound = proof.boundOf(term)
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
  const found = await queryPrimaries(access, access.keys[0] ? [access.keys[0]] : 'any', () => ({
    text: `SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
      WHERE adrelid = to_regclass($1) AND attname = $2 AND attgenerated = ''`,
    values: [schema.quote(shards?.names[0] ?? table), column],
  }))
  const text = textRows(access, found)[0]?.[0]
  if (!text || text.includes('nextval(')) throw missingKeyRefusal(table, column)
  return text
}

function requireComputable(plan: Plan, insert: Insert, name: string, cells: Cells): void {
  const { schema, targets, statement } = plan
  const table = insert.table.name.name
  // Evaluating it would run the writes of WITH.
  if (targets.size > 1 || statement.tree !== insert) throw missingKeyRefusal(table, name)
  // In an INSERT of MySQL, a subquery locks the newest rows, and a column means a value of the new row.
  const readsRows = (cell: Item | undefined) =>
    !!cell && descendants(cell.expression).some(({ kind }) => kind === 'table' || kind === 'column')
  if (!schema.isPostgres && some(cells, readsRows))
    throw unsupportedSql(
      `The INSERT takes the key ${table}.${name} from another column`,
      'Select it first, and pass it as a value',
    )
  const returnsSet = (cell: Item | undefined) =>
    !!cell && ownCalls(cell.expression).some((call) => schema.catalog.setReturning.has(call.name))
  if (some(cells, returnsSet))
    throw unsupportedSql(
      `The INSERT takes the key ${table}.${name} from a function that returns a set`,
      'Write SELECT in place of VALUES',
    )
  requireRepeatable(plan, insert)
  const canReadDefault = schema.isPostgres && insert.columns.length > 0
  if (some(cells, isDefault) && !canReadDefault) throw missingKeyRefusal(table, name)
}

async function evaluate(
  call: RoutedCall,
  insert: Insert,
  { name, kind }: KeyColumn,
  cells: Cells,
): Promise<KeyPart[]> {
  const { schema } = call.plan
  const table = insert.table.name.name
  const fallback = some(cells, isDefault) ? await readDefault(call, insert, name) : ''
  const declared = schema.catalog.tables.get(table)?.find((column) => column.name === name)?.type
  // Unlike an assignment, a cast cuts a long text, and on MySQL turns any text into a number.
  const text = schema.isPostgres ? 'text' : 'CHAR'
  let type = text
  if (kind === 'date') type = kind
  else if (schema.isPostgres && kind !== 'text' && declared) type = declared
  const parts: KeyPart[] = []
  for (const page of pagesOf(cells, cellsPerQuery)) {
    const outputs = page.map((cell, at) => [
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
