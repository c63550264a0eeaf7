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
  /** Whether its collation can treat different strings as equal. Unknown on SQLite. */
  readonly isLoose: boolean
  /** Empty if the type has none, and on SQLite. */
  readonly collation: string
}

const columnsSql = {
  postgres: `SELECT attnum AS at, attname AS name, format_type(atttypid, atttypmod) AS type, attgenerated <> '' AS made,
      NOT collisdeterministic AS loose, collname::text AS collated
    FROM pg_attribute LEFT JOIN pg_collation ON pg_collation.oid = attcollation
    WHERE attrelid = to_regclass(quote_ident(?)) AND attnum > 0 AND NOT attisdropped ORDER BY attnum`,
  mysql: `SELECT ordinal_position AS at, column_name AS name, column_type AS type, generation_expression <> '' AS made,
      collation_name NOT LIKE '%bin' AS loose, collation_name AS collated
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = ? ORDER BY ordinal_position`,
  sqlite: 'SELECT name, type, hidden AS made, 0 AS loose FROM pragma_table_xinfo(?)',
}

/** Returns no columns if the table does not exist. */
export function* findColumns(shard: Shard, table: string): Steps<Column[]> {
  const { rows } = yield shard.sql(columnsSql[shard.dialect.name], table)
  return toColumns(rows)
}

function toColumns(rows: readonly Row[]): Column[] {
  return rows.map(({ name, type, made, loose, collated }) => ({
    name: String(name),
    type: String(type).toLowerCase(),
    isGenerated: Number(made) > 0,
    isLoose: Number(loose) > 0,
    collation: String(collated ?? ''),
  }))
}

export function* readCatalog(shard: Shard, tables: Tables): Steps<Catalog> {
  const catalog = new Map<string, Column[]>()
  const names = [...tables.keys()]
  const isBatched = names.length > 1 && shard.dialect.name !== 'sqlite'
  const each = names.map(
    (_, at) => `SELECT ${at} AS branch, own.* FROM (${columnsSql[shard.dialect.name]}) AS own`,
  )
  const all = isBatched
    ? yield shard.sql(`${each.join(' UNION ALL ')} ORDER BY at`, ...names)
    : undefined
  for (const [at, table] of names.entries()) {
    const columns = all
      ? toColumns(all.rows.filter(({ branch }) => Number(branch) === at))
      : yield* findColumns(shard, table)
    if (columns.length === 0) {
      throw new ConfigurationError(
        `shard "${shard.name}" has no table ${table}; create it in every database first. If others have it, use migrate() with CREATE TABLE IF NOT EXISTS, or each()`,
      )
    }
    catalog.set(table, columns)
  }
  return catalog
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

const kindsOfTypes: readonly (readonly [RegExp, KeyKind])[] = [
  [/^(tiny|small|medium|big)?int(eger)?(\(\d+\))?( unsigned)?$/, 'integer'],
  [/^(text|varchar|char|character|character varying)(\(\d+\))?$/, 'text'],
  [/^uuid$/, 'uuid'],
  [/^date$/, 'date'],
]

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
  for (const [table, keys] of tables) {
    for (const [at, key] of keys.entries()) {
      const subject = `${role} ${table}.${key} in "${shard.name}"`
      const {
        type = 'missing',
        isLoose,
        collation = '',
      } = catalog.get(table)?.find(({ name }) => name === key) ?? {}
      const declared = kindsOfTypes.find(([pattern]) => pattern.test(type))?.[1]
      const isSqlite = shard.dialect.name === 'sqlite'
      const kind = isSqlite && declared === 'uuid' ? undefined : declared
      const known = kinds[at] && typeOfKind(kinds[at])
      if (kind === undefined || kind !== (known ?? kind)) {
        const expected = known ?? `integer, text${isSqlite ? '' : ', uuid'} or date`
        throw new ConfigurationError(`${subject} is ${type}; expected ${expected}`)
      }
      // Keys that were placed as exact text may differ only in case.
      if (lowercaseCollations.test(collation) && expectedKinds[at] !== 'text')
        kinds[at] = 'lowercase'
      else if (isLoose || (isSqlite && (yield* isLooseOnSqlite(shard, table, key)))) {
        throw new ConfigurationError(
          `${subject} has a collation that treats different strings as equal; expected a binary one, such as utf8mb4_bin`,
        )
      }
      kinds[at] ??= kind
    }
  }
  return kinds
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

/** The next keys of a table, in the order of its index. @throws {ConfigurationError} a row has no valid key. */
export async function readKeys(
  shard: Shard,
  table: readonly [string, readonly string[]],
  kinds: readonly KeyKind[],
  after?: CanonicalKey,
): Promise<readonly CanonicalKey[]> {
  return (await readKeyPage(shard, table, kinds, { after })).map(({ key }) => key)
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
  const from = after && comparisonSql(columns[0] ?? '', '>=', after[0] ?? '', values)
  const later = after?.map((_, last) =>
    after
      .slice(0, last + 1)
      .map((part, at) => comparisonSql(columns[at] ?? '', at === last ? '>' : '=', part, values))
      .join(' AND '),
  )
  const outputs = columns.map((column, at) => {
    const text = keyText([column])
    if (kinds[at] !== 'lowercase') return text
    // A group must not hide an invalid spelling behind the valid one.
    return `COALESCE(MAX(IF(${text} REGEXP '[^${lowercaseCharacters}]', ${text}, NULL)), MAX(${text}))`
  })
  const select = (where: string): string =>
    `SELECT ${outputs.map((output, at) => `${output} AS holdfast_${at}`)}${isCounted ? ', count(*) AS size' : ''}
     FROM ${quote(table)} WHERE ${where} GROUP BY ${columns} ORDER BY ${columns} LIMIT ${keysPerPage}`
  // Postgres sorts nulls last, where no comparison reaches them.
  const nulls = `(${select(columns.map((column) => `${column} IS NULL`).join(' OR '))}) UNION ALL`
  const first = dialect === 'postgres' ? `${nulls} (${select('1 = 1')})` : select('1 = 1')
  const text = later ? select(`${from} AND (${later.join(' OR ')})`) : first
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
