/**
 * The catalog of a shard: the columns of the user's tables, the types of their keys, and the keys that they hold.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import {
  type CanonicalKey,
  canonicalKey,
  type KeyKind,
  lowercaseCharacters,
  typeOfKind,
} from '../map/shard-key.ts'
import type { Row } from './dialects.ts'
import type { Shard, Steps } from './shard.ts'

/** The key columns of each table. */
export type Tables = ReadonlyMap<string, readonly string[]>
export type Catalog = ReadonlyMap<string, readonly Column[]>

export interface Column {
  readonly name: string
  readonly type: string
  readonly isGenerated: boolean
  readonly isNullable: boolean
  /** Whether its collation can treat different strings as equal. Unknown on SQLite. */
  readonly isLoose: boolean
  /** Empty if the type has none, and on SQLite. */
  readonly collation: string
}

const columnsSql = {
  postgres: `SELECT attnum AS at, attname AS name, format_type(atttypid, atttypmod) AS type, attgenerated <> '' AS made,
      NOT attnotnull AS nullable, NOT collisdeterministic AS loose, collname::text AS collated
    FROM pg_attribute LEFT JOIN pg_collation ON pg_collation.oid = attcollation
    WHERE attrelid = to_regclass(quote_ident(?)) AND attnum > 0 AND NOT attisdropped ORDER BY attnum`,
  mysql: `SELECT ordinal_position AS at, column_name AS name, column_type AS type, generation_expression <> '' AS made,
      is_nullable = 'YES' AS nullable, collation_name NOT LIKE '%bin' AS loose, collation_name AS collated
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = ? ORDER BY ordinal_position`,
  sqlite:
    'SELECT name, type, hidden AS made, NOT "notnull" AS nullable, 0 AS loose FROM pragma_table_xinfo(?)',
}

/** Returns no columns if the table does not exist. */
export function* findColumns(shard: Shard, table: string): Steps<Column[]> {
  const { rows } = yield shard.sql(columnsSql[shard.dialect.name], table)
  return toColumns(rows)
}

function toColumns(rows: readonly Row[]): Column[] {
  return rows.map(({ name, type, made, nullable, loose, collated }) => ({
    name: String(name),
    type: String(type).toLowerCase(),
    isGenerated: Number(made) > 0,
    isNullable: Number(nullable) > 0,
    isLoose: Number(loose) > 0,
    collation: String(collated ?? ''),
  }))
}

/** Takes one round trip on a server. @throws {ConfigurationError} a table is missing. */
export function* readCatalog(shard: Shard, tables: Tables): Steps<Catalog> {
  const names = [...tables.keys()]
  const found = yield* findColumnsOfEach(shard, names)
  const missing = names.find((_, at) => found[at]?.length === 0)
  if (missing !== undefined) {
    throw new ConfigurationError(
      `shard "${shard.name}" has no table ${missing}; create it in every database first. If others have it, use migrate() with CREATE TABLE IF NOT EXISTS, or each()`,
    )
  }
  return new Map(names.map((table, at) => [table, found[at] ?? []]))
}

function* findColumnsOfEach(shard: Shard, tables: readonly string[]): Steps<Column[][]> {
  if (tables.length <= 1 || shard.dialect.name === 'sqlite') {
    const found: Column[][] = []
    for (const table of tables) found.push(yield* findColumns(shard, table))
    return found
  }
  const branches = tables.map(
    (_, at) => `SELECT ${at} AS branch, own.* FROM (${columnsSql[shard.dialect.name]}) AS own`,
  )
  const { rows } = yield shard.sql(`${branches.join(' UNION ALL ')} ORDER BY at`, ...tables)
  return tables.map((_, at) => toColumns(rows.filter(({ branch }) => Number(branch) === at)))
}

const primaryKeySql = {
  postgres: `SELECT attname AS name FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
    WHERE indrelid = to_regclass(quote_ident(?)) AND indisprimary`,
  mysql: `SELECT column_name AS name FROM information_schema.statistics
    WHERE table_schema = DATABASE() AND table_name = ? AND index_name = 'PRIMARY'`,
  sqlite: 'SELECT name FROM pragma_table_info(?) WHERE pk > 0',
}

/** Returns the columns in alphabetical order, or none if the table has no primary key. */
export function* readPrimaryKey(shard: Shard, table: string): Steps<string[]> {
  const { rows } = yield shard.sql(primaryKeySql[shard.dialect.name], table)
  return rows.map(({ name }) => String(name)).sort()
}

/** @param type as the catalog shows it, in lower case. */
export function kindOfType(type: string): KeyKind | undefined {
  if (/^(tiny|small|medium|big)?int(eger)?(\(\d+\))?( unsigned)?$/.test(type)) return 'integer'
  if (/^(text|varchar|char|character|character varying)(\(\d+\))?$/.test(type)) return 'text'
  return type === 'uuid' || type === 'date' ? type : undefined
}

/** No two strings of `lowercaseCharacters` are equal in these. That does not hold for the collations of all languages. */
const lowercaseCollations = /^utf8mb4_(general|unicode|unicode_520|0900_ai|uca1400_ai)_ci$/

/**
 * @param expectedKinds the key types of the other shards.
 * @throws {ConfigurationError} if a key column is missing or cannot be a key.
 */
export function* readKeyKinds(
  shard: Shard,
  tables: Tables,
  expectedKinds: readonly KeyKind[],
  role = 'shard key',
): Steps<readonly KeyKind[]> {
  const catalog = yield* readCatalog(shard, tables)
  const kinds = [...expectedKinds]
  const isSqlite = shard.dialect.name === 'sqlite'
  for (const [table, keys] of tables) {
    for (const [at, key] of keys.entries()) {
      const subject = `${role} ${table}.${key} in "${shard.name}"`
      const column = catalog.get(table)?.find(({ name }) => name === key)
      const kind = requireKeyType(subject, column?.type ?? 'missing', kinds[at], isSqlite)
      // Keys that were placed as exact text may differ only in case.
      if (lowercaseCollations.test(column?.collation ?? '') && expectedKinds[at] !== 'text') {
        kinds[at] = 'lowercase'
        continue
      }
      const isLoose = isSqlite ? yield* isLooseOnSqlite(shard, table, key) : column?.isLoose
      if (isLoose) {
        throw new ConfigurationError(
          `${subject} has a collation that treats different strings as equal; expected a binary one, such as utf8mb4_bin`,
        )
      }
      kinds[at] ??= kind
    }
  }
  return kinds
}

/** @param known the kind that this part of the key has in the other tables or shards. */
function requireKeyType(
  subject: string,
  type: string,
  known: KeyKind | undefined,
  isSqlite: boolean,
): KeyKind {
  const kind = kindOfType(type)
  const expected = known && typeOfKind(known)
  const isSupported = kind !== undefined && !(isSqlite && kind === 'uuid')
  if (isSupported && (expected === undefined || kind === expected)) return kind
  const supported = isSqlite ? 'integer, text or date' : 'integer, text, uuid or date'
  throw new ConfigurationError(`${subject} is ${type}; expected ${expected ?? supported}`)
}

function* isLooseOnSqlite({ sql }: Shard, table: string, key: string): Steps<boolean> {
  const { rows } = yield sql(`SELECT "${key}" FROM "${table}" WHERE 0 UNION VALUES ('a'), ('A')`)
  return rows.length < 2
}

/** `column < part` and the like. Integers are written out, because MariaDB may compare a text with them as floats. */
function comparisonSql(
  column: string,
  sign: string,
  part: string | bigint,
  values: unknown[],
): string {
  if (typeof part === 'bigint') return `${column} ${sign} ${part}`
  values.push(part)
  return `${column} ${sign} ?`
}

export const keysPerPage = 1_000

/**
 * The keys of a table in pages, in the order of its index. A short page is the last, because on a table that grows at its end an
 * empty one may never come.
 * @throws {ConfigurationError} a row has no valid key.
 */
export async function* keyPages(
  shard: Shard,
  table: readonly [string, readonly string[]],
  kinds: readonly KeyKind[],
  start?: CanonicalKey,
): AsyncGenerator<readonly CanonicalKey[]> {
  let after = start
  for (;;) {
    const keys = (await readKeyPage(shard, table, kinds, { after })).map(({ key }) => key)
    yield keys
    if (keys.length < keysPerPage) return
    after = keys.at(-1)
  }
}

/** The condition that the columns sort after this key. Its first term lets the database use the index. */
function afterSql(columns: readonly string[], key: CanonicalKey, values: unknown[]): string {
  const compare = (at: number, sign: string): string =>
    comparisonSql(columns[at] ?? '', sign, key[at] ?? '', values)
  const from = compare(0, '>=')
  const alternatives = key.map((_, last) => {
    const equalities = key.slice(0, last).map((_, at) => compare(at, '='))
    return [...equalities, compare(last, '>')].join(' AND ')
  })
  return `${from} AND (${alternatives.join(' OR ')})`
}

/** With `isCounted`, each key has the number of its rows, for which the database cannot skip through the index. */
export async function readKeyPage(
  shard: Shard,
  [table, keys]: readonly [string, readonly string[]],
  kinds: readonly KeyKind[],
  { after, isCounted }: { readonly after: CanonicalKey | undefined; readonly isCounted?: true },
): Promise<readonly { readonly key: CanonicalKey; readonly count: number }[]> {
  const { quote, keyText, name: dialect } = shard.dialect
  const columns = keys.map(quote)
  const values: unknown[] = []
  const outputs = columns.map((column, at) => {
    const text = keyText([column])
    if (kinds[at] !== 'lowercase') return text
    // A group must not hide an invalid spelling behind the valid one.
    return `COALESCE(MAX(IF(${text} REGEXP '[^${lowercaseCharacters}]', ${text}, NULL)), MAX(${text}))`
  })
  const select = (where: string): string =>
    `SELECT ${outputs.map((output, at) => `${output} AS holdfast_${at}`)}${isCounted ? ', count(*) AS size' : ''}
     FROM ${quote(table)} WHERE ${where} GROUP BY ${columns} ORDER BY ${columns} LIMIT ${keysPerPage}`
  let text = select(after ? afterSql(columns, after, values) : '1 = 1')
  if (!after && dialect === 'postgres') {
    // Postgres sorts nulls last, where no comparison reaches them.
    const isNull = columns.map((column) => `${column} IS NULL`).join(' OR ')
    text = `(${select(isNull)}) UNION ALL (${text})`
  }
  const { rows } = await shard.run(shard.sql(text, ...values))
  try {
    return rows.map(({ size = 0, ...parts }) => ({
      key: canonicalKey(Object.values(parts), kinds),
      count: Number(size),
    }))
  } catch (cause) {
    throw new ConfigurationError(`in ${table} of "${shard.name}", a ${errorMessage(cause)}`, {
      cause,
    })
  }
}
