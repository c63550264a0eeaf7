/**
 * An INSERT becomes one statement for each physical table that gets rows.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { keyText } from '../../map/shard-key.ts'
import type { WriteTarget } from '../../pool/types.ts'
import type { MysqlHeader, MysqlResult } from '../../sql/pool/clients.ts'
import type { Send, SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { render } from '../../sql/syntax/render.ts'
import type { Edit, Insert, Query, Span } from '../../sql/syntax/tree.ts'
import { insertedColumns } from '../analysis/conditions.ts'
import { compose, type RoutedCall, runWithoutRows, separated, textRows } from '../call.ts'
import { insertAt, namesOf, replace, rewritten, tableEdits } from '../physical.ts'
import { followsKey, type TableUse } from '../plan.ts'
import { literalSql } from '../schema.ts'
import { constantOf, distinctKeys, type Keys, shardKeysOf } from '../values.ts'
import { requireSameKeys } from './assignments.ts'
import { clockEdits } from './clock.ts'
import { otherKeysRefusal, requireRepeatable, targetOf } from './find-keys.ts'
import { isDefault, type NewRow, type NewRows, placeRows } from './new-rows.ts'
import { globalArbiters, requireLocalConflicts } from './unique/conflicts.ts'
import { requireUniqueInsert } from './unique/insert.ts'
import { redirectUpsert } from './unique/redirected-upsert.ts'

interface Batch {
  readonly send: Send
  readonly table: string
  readonly rows: NewRow[]
}

/** The first of these uses that may need rows of another key than the one that is written. */
export function findStray(
  { plan, request }: RoutedCall,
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

export async function checkUpsert(
  call: RoutedCall,
  insert: Insert,
  placed: NewRows,
): Promise<void> {
  const { rows } = placed
  requireSameKeys(
    call,
    insert,
    rows.map(({ key }) => key),
    rows.map(({ tableKey }) => tableKey),
  )
  await requireLocalConflicts(call, insert, rows)
}

export async function executeInsert(call: RoutedCall, insert: Insert): Promise<SqlResult> {
  const { access, plan, request } = call
  const { values } = request
  const target = targetOf(plan, insert)
  const placed = await placeRows(call, insert)
  const first = placed?.rows[0]
  if (!placed || !first) return insertSelected(call, insert)
  const { rows, edits } = placed
  const keys = distinctKeys(rows.map(({ key }) => key))
  const readers = plan.sharded.filter(
    (use) =>
      use !== target &&
      !edits.some(({ start, end }) => start <= use.reference.start && use.reference.end <= end),
  )
  const stray = findStray(call, readers, keys)
  const needsRows = stray || globalArbiters(plan, insert).length > 0
  if (!first.row && needsRows && plan.schema.isPostgres) return insertSelected(call, insert)
  if (stray) throw otherKeysRefusal(plan, stray)
  try {
    if (insert.conflict) await checkUpsert(call, insert, placed)
  } catch (error) {
    const result =
      error instanceof InvalidArgumentError && (await redirectUpsert(call, insert, rows))
    return result || Promise.reject(error)
  }
  await requireUniqueInsert(call, insert, rows)
  const names = readers[0] ? namesOf(plan, values) : new Map()
  function physical(
    table: string,
    own: readonly NewRow[],
    clock: readonly Edit[] = [],
  ): SqlRequest {
    const naming = { names: names.set(insert.table, [table]), values }
    const isWhole = own.length === rows.length
    if (isWhole && edits.length === 0) return rewritten(plan, request, naming, clock)
    const parts = [
      { start: 0, end: first?.row?.start ?? 0 },
      ...separated(
        own.map(({ row }) => [row as Span]),
        ', ',
      ),
      { start: rows.at(-1)?.row?.end ?? 0, end: plan.statement.text.length },
    ]
    const all = [...tableEdits(plan, naming), ...edits, ...clock]
    return { ...request, ...render(plan.statement, values, all, isWhole ? undefined : parts) }
  }
  if (keys.length === 1 && rows.every(({ table }) => table === first.table))
    return access.writeOne(first.key, physical(first.table, rows))
  if (readers.some(({ table }) => table === target.table))
    throw unsupportedSql(
      `The INSERT reads ${target.table}, and its rows go to several shards of it`,
      'Select those values first',
    )
  requireRepeatable(plan, insert)
  return access.write(keys, async (targets) => {
    // RETURNING does not say which rows an upsert skipped, so only neighbours can share a statement.
    const maySkip = insert.conflict?.action === 'ignore' || !!insert.conflict?.conditions[0]
    const isInOrder = maySkip && insert.returning.length > 0
    const batches = batchesOf(rows, targets, isInOrder)
    const clock = batches[1] ? await clockEdits(call, insert, targets) : []
    const results: SqlResult[] = []
    for (const batch of batches)
      results.push(await batch.send(physical(batch.table, batch.rows, clock)))
    return combineBatches(call, insert, rows, batches, results)
  })
}

function batchesOf(
  rows: readonly NewRow[],
  targets: readonly WriteTarget[],
  isInOrder: boolean,
): Batch[] {
  const senders = new Map(
    targets.flatMap(({ keys, send }) => keys.map((key) => [keyText(key), send])),
  )
  const batches: Batch[] = []
  for (const row of rows) {
    const send = senders.get(keyText(row.key)) as Send
    const open = isInOrder ? batches.slice(-1) : batches
    const batch = open.find((one) => one.send === send && one.table === row.table)
    if (!batch?.rows.push(row)) batches.push({ send, table: row.table, rows: [row] })
  }
  return batches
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

const lossySettings = [
  [
    /^(real|double precision|point|line|lseg|box|path|polygon|circle)\b/,
    "current_setting('extra_float_digits')::int < 1",
  ],
  [/^(timestamp.* with time zone|tstz)/, "current_setting('DateStyle') NOT LIKE 'ISO%'"],
] as const

async function requireExactTexts({ access }: RoutedCall, types: readonly string[]): Promise<void> {
  const tests = lossySettings.flatMap(([affected, test]) =>
    types.some((type) => affected.test(type)) ? test : [],
  )
  const text = `SELECT 1 WHERE ${tests.join(' OR ')}`
  if (tests[0] && textRows(access, await access.tableless({ text, values: [] }))[0])
    throw unsupportedSql(
      'The selected rows are passed as text, in which these settings change floats or times',
      'First SET extra_float_digits = 1 and DateStyle = ISO',
    )
}

/** Runs the query of an INSERT … SELECT first, and inserts its rows as values. On Postgres, every type survives as text. */
async function insertSelected(call: RoutedCall, insert: Insert): Promise<SqlResult> {
  const { access, plan, request } = call
  const { schema } = plan
  const { table } = targetOf(plan, insert)
  const { rowsMax } = access.router.set
  const source = insert.source as Span
  const remedy = 'Select the rows first, and insert them with VALUES'
  // A lock would end before the insert.
  if (!schema.isPostgres || plan.locking[0] || !insert.source)
    throw unsupportedSql(
      `The SELECT does not fix one shard key and table key for the new rows of ${table}`,
      remedy,
    )
  const branches = branchesOf(insert.source)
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
  const withSource = (text: string, edits = [] as ReturnType<typeof tableEdits>) => ({
    ...request,
    ...render(plan.statement, request.values, [replace(source, ` ${text} `), ...edits]),
  })
  if (rows.length === 0) {
    const edits = tableEdits(plan, {
      names: namesOf(plan, request.values, []),
      values: request.values,
    })
    const outside = edits.filter(({ start }) => start < source.start || start > source.end)
    return runWithoutRows(
      access,
      withSource(`SELECT ${aliases.map(() => 'NULL')} WHERE false`, outside),
    )
  }
  const tuples = rows.map(
    (row) => `(${row.map((cell) => (cell === null ? 'NULL' : literalSql(schema, cell)))})`,
  )
  const isNeeded = [...plan.subqueries.keys()].some(
    (node) => node.kind === 'subquery' && node.start > source.end,
  )
  return call.run(
    withSource(`VALUES ${tuples}`, insert.with && !isNeeded ? [replace(insert.with, '')] : []),
  )
}
