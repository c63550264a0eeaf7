/**
 * Asks the shards whether new index entries conflict with each other, or with a stored row of another place. It first locks them,
 * so it waits for a transaction that is writing one.
 *
 * A row's *place* is its shard key and table key, and its *entry* is the values that it has in one unique index. A *clash* is a
 * conflict between the entries of two different places. Rows of one place are in one physical table, whose own index checks them.
 *
 * For example, `users` is sharded by `id` and has a unique `email`. `INSERT INTO users VALUES (7, 'a@x'), (8, 'b@x')` takes these
 * steps:
 *
 * 1. Lock a hash of each address until the transaction ends (`pool/value-locks.ts`). Without that, two writers of one address
 *    could both pass the search before either has committed.
 * 2. Compare the two new entries with each other. A clash between them is `repeated`.
 * 3. Search all databases for a row that has one of the addresses and another id. Such a clash is `stored`.
 */
import type { ShardView } from '../../../map/router.ts'
import { type CanonicalKey, keyText } from '../../../map/shard-key.ts'
import type { UniqueIndex } from '../../../query/unique-indexes.ts'
import { compacted, type Parts, type RoutedCall, separated, type TextRow } from '../../call.ts'
import { heldSql } from '../../physical.ts'
import type { Plan, TableUse } from '../../plan.ts'
import { amongSql, literalSql, type Schema } from '../../schema.ts'
import { distinctKeys } from '../../values.ts'
import type { Place } from '../new-rows.ts'
import { batchesOf, type Entry, queryNewest, rowsPerQuery, rowsSql } from './entries.ts'
import { hashSql } from './hashes.ts'
import { covers } from './indexes.ts'
import { storedSql } from './values.ts'

export interface Clash {
  /** Whether both rows are new. */
  readonly isRepeated: boolean
  /** The values of the new row and of the other, as the engine's errors show them. */
  readonly proposed: string
  readonly other: string
}

interface Search {
  readonly plan: Plan
  readonly use: TableUse
  readonly index: UniqueIndex
}

/** On MySQL each physical table repeats the parameters of an entry. */
const comparisonsPerQuery = 4_000

export const placeText = ({ key, tableKey }: Place): string => keyText([...key, ...tableKey])

const keyColumns = (schema: Schema, table: string): string[] => [
  ...schema.shardKey(table),
  ...schema.tableKey(table),
]

/** A condition on `holdfast_row`. */
export const placeSql = (schema: Schema, table: string, { key, tableKey }: Place): string =>
  amongSql(schema, keyColumns(schema, table).map(schema.quote), [[...key, ...tableKey]])

/** A condition that `holdfast_row` is not a copy that a resharding has made or left. */
export function visibleSql(plan: Plan, table: string, view: ShardView): string {
  const { shardKey, quote } = plan.schema
  const key = shardKey(table).map((name) => `holdfast_row.${quote(name)}`)
  return view.isMoving ? heldSql(plan, view, key) : 'true'
}

/** A condition that a stored row conflicts with the entry. */
export function matchSql(
  { quote }: Pick<Schema, 'quote'>,
  index: Pick<UniqueIndex, 'elements' | 'condition'>,
  { values }: Pick<Entry, 'values'>,
): Parts {
  const tests = index.elements.map(({ sql, operator, prefix }, at): Parts => {
    const value = values[at]
    if (!value || value.isNull) return [`(${sql}) IS NULL`]
    const test = [`(${sql}) ${operator} `, ...value.sql]
    if (!prefix) return test
    // Only a comparison of the column itself can use the index.
    const escaped = `REPLACE(REPLACE(REPLACE(${value.text}, '!', '!!'), '%', '!%'), '_', '!_')`
    const column = quote(prefix.column)
    const isShort = `CHAR_LENGTH(${value.text}) < ${prefix.length}`
    return [
      ...test,
      ` AND (${column} = ${value.text} OR NOT ${isShort} AND ${column} LIKE CONCAT(${escaped}, '%') ESCAPE '!')`,
    ]
  })
  return ['(', ...separated(tests, ' AND '), ` AND (${index.condition?.sql ?? 'true'}))`]
}

function shownSql({ isPostgres }: Schema, values: readonly string[]): string {
  if (isPostgres)
    return `concat_ws(', ', ${values.map((one) => `CASE WHEN ${one} IS NULL THEN 'null' ELSE concat(${one}) END`)}) COLLATE "C"`
  return `CONCAT_WS('-', ${values.map((one) => `CONVERT(${one} USING utf8mb4) COLLATE utf8mb4_bin`)})`
}

const outputsSql = (kind: 'repeated' | 'stored', proposed: string, other: string): string =>
  `SELECT '${kind}' AS holdfast_kind, ${proposed} AS holdfast_proposed, ${other} AS holdfast_other`

const elementNames = ({ elements }: UniqueIndex, side: string): string[] =>
  elements.map((_, at) => `${side}.holdfast_${at}`)

/** The outputs that describe a row of the table: its keys and its entry. */
const entryColumns = ({ plan: { schema }, use, index }: Search): (readonly [string, string])[] => [
  ...keyColumns(schema, use.table).map(
    (name, at) => [`holdfast_key_${at}`, schema.quote(name)] as const,
  ),
  ...index.elements.map(({ sql }, at) => [`holdfast_${at}`, sql] as const),
]

/** A derived table with `entryColumns`. */
function entriesSql(search: Search, entries: readonly Entry[]): Parts {
  const { schema } = search.plan
  const { table } = search.use
  const columns = keyColumns(schema, table).map((name) =>
    schema.catalog.tables.get(table)?.find((one) => schema.fold(one.name) === name),
  )
  // On MySQL the values have their collations.
  const outputs = entryColumns(search).map(
    ([name, sql]) => [name, schema.isPostgres ? sql : 'NULL'] as const,
  )
  const rows = entries.map(({ place, values }) => [
    ...[...place.key, ...place.tableKey].map((part, at) => {
      const column = columns[at]
      const literal = [literalSql(schema, part)]
      return column ? storedSql(schema, column, literal) : literal
    }),
    ...values.map(({ sql }) => sql),
  ])
  return ['(', ...rowsSql(schema, entries[0]?.place.table ?? table, outputs, rows), ')']
}

export const compactEntriesSql = (search: Search, entries: readonly Entry[]): Parts =>
  compacted(search.plan, entriesSql(search, entries))

const keyNames = ({ plan, use }: Search, side: string): string[] =>
  keyColumns(plan.schema, use.table).map((_, at) => `${side}.holdfast_key_${at}`)

/** For Postgres, which is slow to compile a long OR. Both sides have `entryColumns`. */
function joinSql(
  search: Search,
  kind: 'repeated' | 'stored',
  proposed: Parts,
  other: Parts,
): Parts {
  const { plan, index } = search
  const tests = index.elements.map(({ operator }, at) => {
    const one = `other.holdfast_${at}`
    const two = `proposed.holdfast_${at}`
    const test = `${one} ${operator} ${two}`
    return index.areNullsEqual ? `(${test} OR ${one} IS NULL AND ${two} IS NULL)` : test
  })
  const shown = (side: string) => shownSql(plan.schema, elementNames(index, side))
  return [
    `${outputsSql(kind, shown('proposed'), shown('other'))} FROM `,
    ...proposed,
    ' AS proposed JOIN ',
    ...other,
    ` AS other ON ${tests.join(' AND ')} AND (${keyNames(search, 'other')}) <> (${keyNames(search, 'proposed')})`,
  ]
}

/** Only the database knows which values are equal in a collation or after rounding. */
function repeatedSql(search: Search, rows: Parts): Parts {
  const { plan, index } = search
  if (index.isExclusion) return joinSql(search, 'repeated', rows, rows)
  const values = elementNames(index, 'proposed')
  const shown = shownSql(plan.schema, values)
  const isSet = index.areNullsEqual ? ['true'] : values.map((one) => `${one} IS NOT NULL`)
  const differ = keyNames(search, 'proposed').map((key) => `count(DISTINCT ${key}) > 1`)
  return [
    `${outputsSql('repeated', shown, shown)} FROM `,
    ...rows,
    ` AS proposed WHERE ${isSet.join(' AND ')} GROUP BY ${values} HAVING ${differ.join(' OR ')}`,
  ]
}

/** A query for each physical table that can have a conflicting row. */
function storedSelects(search: Search, entries: readonly Entry[], view: ShardView): Parts[] {
  const { plan, use, index } = search
  const { schema } = plan
  const hasTableKey = covers(schema, index, schema.tableKey(use.table))
  return (use.shards?.names ?? [use.table]).flatMap((name) => {
    const own = hasTableKey ? entries.filter(({ place }) => place.table === name) : entries
    if (own.length === 0) return []
    const from = `FROM ${schema.quote(name)} AS holdfast_row WHERE ${visibleSql(plan, use.table, view)}`
    if (schema.isPostgres) {
      const outputs = entryColumns(search).map(([alias, sql]) => `${sql} AS ${alias}`)
      const stored = `(SELECT ${outputs} ${from} AND (${index.condition?.sql ?? 'true'}))`
      return [joinSql(search, 'stored', entriesSql(search, own), [stored])]
    }
    // MySQL uses an index on an expression only for a comparison with constants.
    const tests = own.map((entry) => [
      ...matchSql(schema, index, entry),
      ` AND NOT (${placeSql(schema, use.table, entry.place)})`,
    ])
    const shown = shownSql(
      schema,
      index.elements.map(({ sql }) => sql),
    )
    return [
      [`${outputsSql('stored', shown, shown)} ${from} AND (`, ...separated(tests, ' OR '), ')'],
    ]
  })
}

/** A database computes the hashes, so that values which are equal under a collation or after rounding get the same lock. */
async function lockEntries(call: RoutedCall, search: Search, entries: readonly Entry[]) {
  const { use, index } = search
  const { schema } = call.plan
  const { lockValues } = call.access
  if (!lockValues || entries.length === 0) return
  const keys = distinctKeys(entries.map(({ place }) => place.key))
  const hash = hashSql(schema, index, elementNames(index, 'proposed'))
  const hashes = new Set<string>()
  for (const batch of batchesOf(entries, rowsPerQuery)) {
    const query = [
      `SELECT ${hash} AS holdfast_hash FROM `,
      ...entriesSql(search, batch),
      ' AS proposed',
    ]
    for (const [text] of await queryNewest(call, keys.slice(0, 1), () => query))
      hashes.add(text ?? '0')
  }
  // If the index includes the shard key, a conflicting row has the same key, and so is in the same database.
  const scope = covers(schema, index, schema.shardKey(use.table)) ? keys : 'all'
  const name = [use.table, ...index.elements.map(({ label }) => label)].join()
  await lockValues(scope, { index: name, hashes: [...hashes].sort() })
}

/**
 * Locks all entries, and returns the first clash that it finds.
 * @param sought those of the entries that no stored row may have. The others are only compared with the new entries.
 */
export async function findClash(
  call: RoutedCall,
  use: TableUse,
  index: UniqueIndex,
  entries: readonly Entry[],
  sought: readonly Entry[] = entries,
): Promise<Clash | undefined> {
  const { plan } = call
  const { schema } = plan
  const search = { plan, use, index }
  await lockEntries(call, search, entries)
  const tableCount = use.shards?.names.length ?? 1
  const size = Math.min(rowsPerQuery, Math.ceil(comparisonsPerQuery / tableCount))
  const batches = batchesOf(sought, schema.isPostgres ? comparisonsPerQuery : size)
  const mayRepeat = new Set(entries.map(({ place }) => placeText(place))).size > 1
  // The first query also compares all entries with each other. If they are many, or none is sought, that gets an empty batch.
  if (mayRepeat && (batches.length === 0 || entries.length > size)) batches.unshift([])
  for (const [at, batch] of batches.entries()) {
    // An empty batch only compares the entries with each other, which any one database can do.
    const asking = batch.length > 0 ? batch : entries.slice(0, 1)
    const own = distinctKeys(asking.map(({ place }) => place.key))
    const isLocal = batch.length === 0 || covers(schema, index, schema.shardKey(use.table))
    const repeated = mayRepeat && at === 0 ? [repeatedSql(search, entriesSql(search, entries))] : []
    const [row] = await queryNewest(call, isLocal ? own : 'all', (view) => [
      ...separated([...repeated, ...storedSelects(search, batch, view)], ' UNION ALL '),
      ' LIMIT 1',
    ])
    if (row) return toClash(row)
  }
  return undefined
}

const toClash = ([kind, proposed, other]: TextRow): Clash => ({
  isRepeated: kind === 'repeated',
  proposed: proposed ?? '',
  other: other ?? '',
})

/** Compares the entries of these derived tables with each other, in the database of any key. */
export async function findRepeated(
  call: RoutedCall,
  use: TableUse,
  index: UniqueIndex,
  tables: readonly Parts[],
  key: CanonicalKey,
): Promise<Clash | undefined> {
  const selects = tables.map((table) => ['SELECT * FROM ', ...table, ' AS holdfast_page'])
  const rows = ['(', ...separated(selects, ' UNION ALL '), ')']
  const query = [...repeatedSql({ plan: call.plan, use, index }, rows), ' LIMIT 1']
  const [row] = await queryNewest(call, [key], () => query)
  return row && toClash(row)
}
