/**
 * An INSERT becomes one statement for each physical table that gets rows.
 *
 *     INSERT INTO orders VALUES (1, 7), (2, 8), (3, 7)
 *       → INSERT INTO orders VALUES (1, 7), (3, 7), in the database of 7
 *       → INSERT INTO orders VALUES (2, 8), in the database of 8
 */
import { keyText } from '../../map/shard-key.ts'
import type { MysqlHeader, MysqlResult } from '../../sql/pool/clients.ts'
import type { SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { render } from '../../sql/syntax/render.ts'
import type { Edit, Insert, Span } from '../../sql/syntax/tree.ts'
import { insertedColumns } from '../analysis/conditions.ts'
import { type BoundStatement, type RoutedCall, separated } from '../call.ts'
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
  readonly rows: NewRow[]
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
  const keys = placed.rows.map(({ key }) => key)
  const tableKeys = placed.rows.map(({ tableKey }) => tableKey)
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
  const { rows, edits } = placed
  const first = rows[0] as NewRow
  const target = targetOf(plan, insert)
  const keys = distinctKeys(rows.map(({ key }) => key))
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
  if (keys.length === 1 && rows.every(({ table }) => table === first.table))
    return { kind: 'write', keys, checks, request: batchSql(bound, split, first.table, rows) }
  if (readers.some(({ table }) => table === target.table))
    throw unsupportedSql(
      `The INSERT reads ${target.table}, and its rows go to several shards of it`,
      'Select those values first',
    )
  requireRepeatable(plan, insert)
  return split
}

/** The statement for some of the rows. */
export function batchSql(
  { plan, request }: BoundStatement,
  { insert, placed: { rows, edits }, hasReaders }: SplitInsertRoute,
  table: string,
  own: readonly NewRow[],
  clock: readonly Edit[] = [],
): SqlRequest {
  const { values } = request
  const names = hasReaders ? namesOf(plan, values) : new Map()
  const naming = { names: names.set(insert.table, [table]), values }
  const isWhole = own.length === rows.length
  if (isWhole && edits.length === 0) return rewritten(plan, request, naming, clock)
  const tuples = own.map(({ row }) => [row as Span])
  const parts = [
    { start: 0, end: rows[0]?.row?.start ?? 0 },
    ...separated(tuples, ', '),
    { start: rows.at(-1)?.row?.end ?? 0, end: plan.statement.text.length },
  ]
  const all = [...tableEdits(plan, naming), ...edits, ...clock]
  return { ...request, ...render(plan.statement, values, all, isWhole ? undefined : parts) }
}

/** @param targets the databases, each with its keys. */
export function batchesOf<Target extends { readonly keys: Keys }>(
  { insert: { conflict, returning }, placed }: SplitInsertRoute,
  targets: readonly Target[],
): Batch<Target>[] {
  // RETURNING does not say which rows an upsert skipped, so only neighbours can share a statement.
  const maySkip = conflict?.action === 'ignore' || (conflict?.conditions.length ?? 0) > 0
  const isInOrder = maySkip && returning.length > 0
  const byKey = new Map(targets.flatMap((one) => one.keys.map((key) => [keyText(key), one])))
  const batches: Batch<Target>[] = []
  for (const row of placed.rows) {
    const target = byKey.get(keyText(row.key)) as Target
    const open = isInOrder ? batches.slice(-1) : batches
    const batch = open.find((one) => one.target === target && one.table === row.table)
    if (batch) batch.rows.push(row)
    else batches.push({ target, table: row.table, rows: [row] })
  }
  return batches
}

export function executeSplitInsert(call: RoutedCall, route: SplitInsertRoute): Promise<SqlResult> {
  const { insert, placed } = route
  return call.access.write(route.keys, async (targets) => {
    const batches = batchesOf(route, targets)
    const clock = batches.length > 1 ? await clockEdits(call, insert, targets) : []
    const results: SqlResult[] = []
    for (const { target, table, rows } of batches)
      results.push(await target.send(batchSql(call, route, table, rows, clock)))
    return combineBatches(call, insert, placed.rows, batches, results)
  })
}

/** MySQL leaves out this text for a batch of one row. */
function withInfo(result: SqlResult): SqlResult {
  const [header] = result as [MysqlHeader]
  if (header.info !== '') return result
  const info = `Records: 1  Duplicates: ${Number(header.affectedRows !== 1)}  Warnings: ${header.warningStatus}`
  return [Object.assign(header, { info }), undefined]
}

function combineBatches(
  { access: { client }, plan: { schema }, request }: RoutedCall,
  insert: Insert,
  rows: readonly NewRow[],
  batches: readonly Batch[],
  results: readonly SqlResult[],
): SqlResult {
  const combined = client.combine(schema.isPostgres ? results : results.map(withInfo))
  const returned = client.rowsOf(combined)
  if (returned.length === rows.length) {
    const byRow = new Map(
      batches.flatMap((batch) => batch.rows).map((row, at) => [row, returned[at]]),
    )
    return client.withRows(
      combined,
      rows.map((row) => byRow.get(row)),
    )
  }
  const headerOf = (result: SqlResult | undefined) => (result as MysqlResult)[0] as MysqlHeader
  if (schema.isPostgres || !headerOf(combined).insertId) return combined
  const table = insert.table.name.name
  const columns = insertedColumns(schema, insert)
  const isGenerated = (name: string) =>
    rows.some(({ row }) => {
      const cell = row?.cells[columns.indexOf(schema.fold(name))]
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
  const { insertId } = headerOf(
    results[batches.findIndex((batch) => batch.rows.at(-1) === rows.at(-1))],
  )
  if (insertId) Object.assign(headerOf(combined), { insertId })
  return combined
}
