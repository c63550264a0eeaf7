/**
 * An INSERT becomes one statement for each physical table that gets rows.
 *
 *     INSERT INTO orders VALUES (1, 7), (2, 8), (3, 7)
 *       → INSERT INTO orders VALUES (1, 7), (3, 7), in the database of 7
 *       → INSERT INTO orders VALUES (2, 8), in the database of 8
 */
import { keyText } from '../../map/shard-key.ts'
import { type List, pagesOf, some } from '../../sql/list.ts'
import type { MysqlHeader, MysqlResult } from '../../sql/pool/clients.ts'
import type { SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { render } from '../../sql/syntax/render.ts'
import type { Edit, Insert, Span } from '../../sql/syntax/tree.ts'
import { cellAt } from '../../sql/syntax/walk.ts'
import { insertedColumns } from '../analysis/conditions.ts'
import type { BoundStatement, RoutedCall } from '../call.ts'
import { namesOf, rewritten, tableEdits } from '../physical.ts'
import { followsKey, type TableUse } from '../plan.ts'
import { constantOf, distinctKeys, type Keys, shardKeysOf } from '../values.ts'
import { requireSameKeys } from './assignments.ts'
import { clockEdits } from './clock.ts'
import { otherKeysRefusal, requireRepeatable, targetOf } from './find-keys.ts'
import { routeSelected } from './insert-selected.ts'
import { isDefault, type NewRow, type NewRows, placeRows } from './new-rows.ts'
import type { Check, FencedRoute, SplitInsertRoute } from './routes.ts'
import { globalArbiters } from './unique/conflicts.ts'

interface Batch<Target = unknown> {
  readonly target: Target
  readonly table: string
  /** The indexes of its rows. */
  readonly rows: number[]
}

/** The first of these uses that may need rows of another key than the one that is written. */
export function findStray(
  { plan, request }: BoundStatement,
  uses: readonly TableUse[],
  keys: Keys,
): TableUse | undefined {
  return uses.find((use) => {
    if ([...plan.targets.keys()].some((write) => followsKey(plan, use, targetOf(plan, write))))
      return false
    const own = shardKeysOf(plan.schema, [use], request.values)
    return own === undefined || distinctKeys([...own, ...keys]).length > 1
  })
}

/** @throws {InvalidArgumentError} an upsert may change a key. */
export function checksOfInsert(bound: BoundStatement, insert: Insert, placed: NewRows): Check[] {
  const check = (kind: 'new rows' | 'conflicts' | 'unique insert') => ({ kind, insert, placed })
  if (!insert.conflict) return [check('new rows'), check('unique insert')]
  const keys = placed.places.map(({ key }) => key)
  const tableKeys = placed.places.map(({ tableKey }) => tableKey)
  requireSameKeys(bound, insert, keys, tableKeys)
  return [check('new rows'), check('conflicts'), check('unique insert')]
}

export function routeInsert(bound: BoundStatement, insert: Insert): FencedRoute {
  const placed = placeRows(bound, insert)
  if (placed === 'computed') return { kind: 'compute keys', insert }
  if (placed === 'selected') return routeSelected(bound, insert)
  return routePlacedRows(bound, insert, placed)
}

export function routePlacedRows(
  bound: BoundStatement,
  insert: Insert,
  placed: NewRows,
): FencedRoute {
  const { plan } = bound
  const { rows, places, edits } = placed
  const first = rows.at(0) as NewRow
  const target = targetOf(plan, insert)
  const keys = distinctKeys(places.map(({ key }) => key))
  const isReplaced = ({ reference }: TableUse) =>
    edits.some(({ start, end }) => start <= reference.start && reference.end <= end)
  const readers = plan.sharded.filter((use) => use !== target && !isReplaced(use))
  const stray = findStray(bound, readers, keys)
  const needsRows = stray !== undefined || globalArbiters(plan, insert).length > 0
  if (!first.row && needsRows && plan.schema.isPostgres) return routeSelected(bound, insert)
  if (stray) throw otherKeysRefusal(plan, stray)
  const checks = checksOfInsert(bound, insert, placed)
  const hasReaders = readers.length > 0
  const split: SplitInsertRoute = { kind: 'split insert', keys, checks, insert, placed, hasReaders }
  if (keys.length === 1 && places.every(({ table }) => table === first.table))
    return { kind: 'write', keys, checks, request: batchSql(bound, split, first.table) }
  if (readers.some(({ table }) => table === target.table))
    throw unsupportedSql(
      `The INSERT reads ${target.table}, and its rows go to several shards of it`,
      'Select those values first',
    )
  requireRepeatable(plan, insert)
  return split
}

function* partsWithRows(
  text: string,
  rows: List<NewRow>,
  own: readonly number[],
): Generator<Span | string> {
  yield { start: 0, end: rows.at(0)?.row?.start ?? 0 }
  for (const index of own) {
    if (index !== own[0]) yield ', '
    yield rows.at(index)?.row as Span
  }
  yield { start: rows.at(-1)?.row?.end ?? 0, end: text.length }
}

/** The statement for one physical table. @param own the indexes of its rows, unless it gets all. */
export function batchSql(
  { plan, request }: BoundStatement,
  { insert, placed: { rows, edits }, hasReaders }: SplitInsertRoute,
  table: string,
  own?: readonly number[],
  clock: readonly Edit[] = [],
): SqlRequest {
  const { values } = request
  const names = hasReaders ? namesOf(plan, values) : new Map()
  names.set(insert.table, [table])
  const naming = { names, values }
  const isWhole = own === undefined || own.length === rows.length
  if (isWhole && edits.length === 0) return rewritten(plan, request, naming, clock)
  const parts = isWhole ? undefined : partsWithRows(plan.statement.text, rows, own)
  const all = [...tableEdits(plan, naming), ...edits, ...clock]
  return { ...request, ...render(plan.statement, values, all, parts) }
}

/** @param targets the databases, each with its keys. */
export function batchesOf<Target extends { readonly keys: Keys }>(
  { insert: { conflict, returning }, placed }: SplitInsertRoute,
  targets: readonly Target[],
): Batch<Target>[] {
  // RETURNING does not say which rows an upsert skipped, so only neighbours can share a statement.
  const maySkip = conflict?.action === 'ignore' || (conflict?.conditions.length ?? 0) > 0
  const isInOrder = maySkip && returning.length > 0
  const byKey = new Map<string, Target>()
  for (const target of targets) for (const key of target.keys) byKey.set(keyText(key), target)
  const batches: Batch<Target>[] = []
  for (let index = 0; index < placed.rows.length; index++) {
    const { key, table } = placed.rows.at(index) as NewRow
    const target = byKey.get(keyText(key)) as Target
    const open = isInOrder ? batches.slice(-1) : batches
    const batch = open.find((one) => one.target === target && one.table === table)
    if (batch) batch.rows.push(index)
    else batches.push({ target, table, rows: [index] })
  }
  return batches
}

/** There can be a batch for each row, and a result is much larger than its rows. */
const resultsPerMerge = 100

export function executeSplitInsert(call: RoutedCall, route: SplitInsertRoute): Promise<SqlResult> {
  const { insert, placed } = route
  const { client } = call.access
  return call.access.write(route.keys, async (targets) => {
    const batches = batchesOf(route, targets)
    const clock = batches.length > 1 ? await clockEdits(call, insert, targets) : []
    const merged: SqlResult[] = []
    let ofLastRow: SqlResult | undefined
    for (const page of pagesOf(batches, resultsPerMerge)) {
      const results: SqlResult[] = []
      for (const { target, table, rows } of page) {
        const result = await target.send(batchSql(call, route, table, rows, clock))
        results.push(call.plan.schema.isPostgres ? result : withInfo(result))
        if (rows.at(-1) === placed.rows.length - 1) ofLastRow = result
      }
      merged.push(client.combine(results))
    }
    return completeResult(call, route, batches, client.combine(merged), ofLastRow)
  })
}

/** MySQL leaves out this text for a batch of one row. */
function withInfo(result: SqlResult): SqlResult {
  const [header] = result as [MysqlHeader]
  if (header.info !== '') return result
  const info = `Records: 1  Duplicates: ${Number(header.affectedRows !== 1)}  Warnings: ${header.warningStatus}`
  return [Object.assign(header, { info }), undefined]
}

function completeResult(
  { access: { client }, plan: { schema }, request }: RoutedCall,
  { insert, placed: { rows } }: SplitInsertRoute,
  batches: readonly Batch[],
  combined: SqlResult,
  ofLastRow: SqlResult | undefined,
): SqlResult {
  const returned = client.rowsOf(combined)
  if (returned.length === rows.length) {
    const inOrder = new Array<unknown>(rows.length)
    let at = 0
    for (const batch of batches) for (const index of batch.rows) inOrder[index] = returned[at++]
    return client.withRows(combined, inOrder)
  }
  const headerOf = (result: SqlResult | undefined) => (result as MysqlResult)[0] as MysqlHeader
  if (schema.isPostgres || !headerOf(combined).insertId) return combined
  const table = insert.table.name.name
  const columns = insertedColumns(schema, insert)
  const isGenerated = (name: string) =>
    some(rows, ({ row }) => {
      const cell = cellAt(row, columns.indexOf(schema.fold(name)))
      return !cell || isDefault(cell) || !constantOf(cell.expression, request.values, 'integer')
    })
  // ORMs count up from `insertId` to get the id of each row.
  if (schema.catalog.primaryKeys.get(table)?.some(isGenerated)) {
    throw unsupportedSql(
      `The rows go to several shards of ${table}, so their AUTO_INCREMENT ids would not be consecutive`,
      'Set the ids in the application, or insert one row at a time',
    )
  }
  // If no id is generated, MySQL reports that of the last row.
  const { insertId } = headerOf(ofLastRow)
  if (insertId) Object.assign(headerOf(combined), { insertId })
  return combined
}
