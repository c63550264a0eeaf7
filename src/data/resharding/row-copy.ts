/**
 * Row copy by shard key. The change log of the source names keys; the target gets all rows that these keys have now, in
 * place of those that it had. The first copy goes through the same log, so it cannot overwrite a newer change.
 */
import { ConfigurationError, CorruptDataError } from '../../errors.ts'
import { type Catalog, compared, type Tables } from '../sharding/catalog.ts'
import { type Statement, tupleOf } from '../sharding/dialects.ts'
import { noteKeys } from '../sharding/ownership.ts'
import type { Shard, Steps } from '../sharding/shard.ts'
import { canonicalKey, type KeyKind, keySeparator } from '../sharding/shard-key.ts'

export interface Layout {
  readonly tables: Tables
  readonly kinds: readonly KeyKind[]
}

export interface Copy extends Layout {
  readonly source: Shard
  readonly target: Shard
  readonly catalog: Catalog
  readonly buckets: readonly number[]
}

/** The tuples of each table. */
type Rows = ReadonlyMap<string, readonly string[]>

interface Page {
  readonly keys: ReadonlyMap<string, number>
  readonly changeIds: readonly unknown[]
  /** `undefined`: too many. */
  readonly rows: Rows | undefined
  readonly isLast: boolean
}

const pageKeysMax = 200
const pageChangesMax = 1_000
/** Of one table in one page, and so of one key. */
const pageRowsMax = 50_000
const insertLengthMax = 500_000

/** Times are written without a zone, or in one that each session chooses. */
const sameZone = {
  postgres: "SET LOCAL timezone = 'UTC'; SET LOCAL extra_float_digits = 3",
  mysql: "SET time_zone = '+00:00'",
  sqlite: 'SELECT 1',
}

/** Copies one page of the change log. @returns whether the log had no more. */
export async function copyChanges(copy: Copy, keysMax: number = pageKeysMax): Promise<boolean> {
  const { source, target } = copy
  const page = await source.read(readPage(copy, keysMax))
  if (page === undefined) return true
  const { keys, rows } = page
  if (rows === undefined) {
    if (keys.size > 1) return copyChanges(copy, Math.ceil(keys.size / 8))
    throw new ConfigurationError(
      `the key "${[...keys.keys()]}" has more than ${pageRowsMax} rows in one table, which is too many to move`,
    )
  }
  await target.write(replaceRows(copy, keys, rows))
  await source.write(acknowledge(source, page))
  return page.isLast
}

function* readPage(copy: Copy, keysMax: number): Steps<Page | undefined> {
  const { source, buckets } = copy
  const { rows: changes } = yield source.sql(
    `SELECT id, bucket, shard_key FROM holdfast_shard_change WHERE scope = ? AND bucket IN (${buckets})
     ORDER BY bucket, shard_key LIMIT ${pageChangesMax}`,
    source.scope,
  )
  if (changes.length === 0) return undefined
  const all = new Map(changes.map((row) => [String(row.shard_key), Number(row.bucket)]))
  const keys = new Map([...all].slice(0, keysMax))
  yield source.sql(sameZone[source.dialect.name])
  return {
    keys,
    changeIds: changes.filter((row) => keys.has(String(row.shard_key))).map(({ id }) => id),
    rows: yield* readRows(source, copy, [...keys.keys()]),
    isLast: changes.length < pageChangesMax && keys.size === all.size,
  }
}

/** By id: a change with a lower id can commit after the page was read. */
function* acknowledge(source: Shard, { keys, changeIds }: Page): Steps<void> {
  yield noteKeys(source, 'copied', keys)
  yield source.sql(`DELETE FROM holdfast_shard_change WHERE id IN (${changeIds})`)
}

/** `FROM table WHERE` it has one of these keys. */
function fromKeys(shard: Shard, layout: Layout, table: string, keys: readonly string[]): Statement {
  const { quoted } = shard.dialect
  const columns = (layout.tables.get(table) ?? []).map(quoted)
  const values: unknown[] = []
  const conditions = keys.map((key) =>
    canonicalKey(key.split(keySeparator), layout.kinds)
      .map((part, at) => compared(columns[at] ?? '', '=', part, values))
      .join(' AND '),
  )
  return shard.sql(`FROM ${quoted(table)} WHERE ${conditions.join(' OR ')}`, ...values)
}

const storedColumns = ({ catalog }: Copy, table: string) =>
  (catalog.get(table) ?? []).filter(({ isGenerated }) => !isGenerated)

function* readRows(shard: Shard, copy: Copy, keys: readonly string[]): Steps<Rows | undefined> {
  const { quoted, name: dialect } = shard.dialect
  const found = new Map<string, string[]>()
  for (const table of copy.tables.keys()) {
    // MariaDB prints only six digits of a FLOAT.
    const columns = storedColumns(copy, table).map(({ name, type }) =>
      dialect === 'mysql' && type.startsWith('float')
        ? `CAST(${quoted(name)} AS DOUBLE)`
        : quoted(name),
    )
    const literals = columns.map((_, at) => `holdfast_${at}`)
    const selected = columns.map((column, at) => `${column} AS ${literals[at]}`)
    const { text, values } = fromKeys(shard, copy, table, keys)
    const { rows } = yield {
      text: `SELECT ${selected} ${text} LIMIT ${pageRowsMax + 1}`,
      values,
      literals,
    }
    if (rows.length > pageRowsMax) return undefined
    found.set(table, rows.map(tupleOf))
  }
  return found
}

function* deleteRows(shard: Shard, layout: Layout, keys: readonly string[]): Steps<void> {
  for (const table of [...layout.tables.keys()].reverse()) {
    const { text, values } = fromKeys(shard, layout, table, keys)
    yield { text: `DELETE ${text}`, values }
  }
}

/** Commits only if the target reads back exactly what the source gave. */
function* replaceRows(copy: Copy, keys: Page['keys'], rows: Rows): Steps<void> {
  const { target } = copy
  const { sql, dialect } = target
  yield sql(sameZone[dialect.name])
  yield noteKeys(target, 'copied', keys)
  yield* deleteRows(target, copy, [...keys.keys()])
  for (const [table, tuples] of rows) {
    const columns = storedColumns(copy, table).map(({ name }) => dialect.quoted(name))
    const overriding = dialect.name === 'postgres' ? 'OVERRIDING SYSTEM VALUE' : ''
    let values = ''
    for (const [at, tuple] of tuples.entries()) {
      values += values === '' ? tuple : `,${tuple}`
      if (values.length < insertLengthMax && at < tuples.length - 1) continue
      yield sql(`INSERT INTO ${dialect.quoted(table)} (${columns}) ${overriding} VALUES ${values}`)
      values = ''
    }
  }
  const stored = yield* readRows(target, copy, [...keys.keys()])
  for (const [table, tuples] of rows) {
    const found = stored?.get(table)?.toSorted()
    if (found?.length === tuples.length && tuples.toSorted().every((one, at) => one === found[at]))
      continue
    throw new CorruptDataError(
      `"${target.name}" has changed rows of ${table} that were copied to it, as a trigger would`,
    )
  }
}

/** Deletes one page of the rows of buckets that have left, or of the notes on those that stay. @returns whether that was all. */
export function* cleanUp(shard: Shard, layout: Layout): Steps<boolean> {
  const { sql, scope } = shard
  const { rows } = yield sql(
    `SELECT shard_key, state FROM holdfast_shard_copied JOIN holdfast_shard_bucket USING (scope, bucket)
     WHERE scope = ? AND state IN ('left', 'owned') LIMIT ${pageKeysMax}`,
    scope,
  )
  if (rows.length === 0) return true
  const gone = rows.filter(({ state }) => state === 'left').map((row) => String(row.shard_key))
  if (gone.length > 0) yield* deleteRows(shard, layout, gone)
  const text = `DELETE FROM holdfast_shard_copied WHERE scope = ? AND shard_key IN (${rows.map(() => '?')})`
  yield sql(text, scope, ...rows.map((row) => row.shard_key))
  return rows.length < pageKeysMax
}

/** Deletes one page of the change log of moves that were given up. @returns whether that was all. */
export function* dropChanges({ sql, scope }: Shard): Steps<boolean> {
  const { rows } = yield sql(
    `SELECT id FROM holdfast_shard_change JOIN holdfast_shard_bucket USING (scope, bucket)
     WHERE scope = ? AND state = 'owned' LIMIT ${pageChangesMax}`,
    scope,
  )
  if (rows.length > 0)
    yield sql(`DELETE FROM holdfast_shard_change WHERE id IN (${rows.map(({ id }) => id)})`)
  return rows.length < pageChangesMax
}
