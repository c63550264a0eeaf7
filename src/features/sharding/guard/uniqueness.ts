/**
 * Uniqueness that holds in one shard only: unique indexes without the shard key, and counters that generate the same ids.
 */

import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { sqlCode } from '../../../core/runtime/text/sql-lexer.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import type { Tables } from '../database/catalog.ts'
import { quoteNames, textLiteral } from '../database/literals.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import type { Definition } from '../definition.ts'
import { groupBy } from '../sql/list.ts'

export interface UniqueIndex {
  readonly name: string
  readonly table: string
  readonly columns: readonly string[]
  readonly isPrimary: boolean
  /** Whether it has neither an expression nor a condition. */
  readonly isPlain: boolean
  /** An exclusion constraint, or a key WITHOUT OVERLAPS. A part that is not compared for equality names its operator. */
  readonly isExclusion: boolean
}

/** A sequence, by its quoted name, from which a default or a trigger computes a column. */
export interface Draw {
  readonly table: string
  readonly column: string
  readonly sequence: string
}

/** What generates the values of a column. */
export interface Counter {
  readonly database: string
  readonly dialect: SqlDialect
  readonly table: string
  readonly column: string
  /** The table shards of a database may share one sequence. */
  readonly name: string
  readonly next: bigint
  readonly increment: bigint
  readonly max: bigint
  /** Set for a sequence. */
  readonly start?: bigint
  /** Whether the column is only computed from its numbers. */
  readonly isIndirect?: boolean
}

export interface Uniqueness {
  readonly indexes: readonly UniqueIndex[]
  /** Those whose numbers fill a column that is unique by itself. */
  readonly counters: readonly Counter[]
  readonly allCounters: readonly Counter[]
}

/** Counters that are this far apart count as separate ranges. */
export const rangeMin = 10_000_000n
const unlimited = 2n ** 64n

const indexParts = {
  postgres: (
    names: string,
  ) => `SELECT name, (SELECT relname::text FROM pg_class WHERE oid = indexrelid) AS id, indisprimary::int AS main,
      concat(coalesce(attname::text, pg_get_indexdef(indexrelid, at::int, true)), (SELECT ' WITH ' || oprname FROM pg_constraint
        JOIN pg_operator o ON o.oid = conexclop[at] WHERE conrelid = indrelid AND conindid = indexrelid AND oprname <> '=')) AS part,
      (indpred IS NULL AND indexprs IS NULL AND NOT indisexclusion)::int AS plain, indisexclusion::int AS exclusion
    FROM unnest(ARRAY[${names}]) name JOIN pg_index ON indrelid = to_regclass(quote_ident(name)) AND (indisunique OR indisexclusion)
    JOIN unnest(indkey::int2[]) WITH ORDINALITY listed (number, at) ON at <= indnkeyatts
    LEFT JOIN pg_attribute ON attrelid = indrelid AND attnum = number ORDER BY at`,
  mysql: (
    names: string,
  ) => `SELECT table_name AS name, index_name AS id, index_name = 'PRIMARY' AS main, column_name AS part, 1 AS plain
    FROM information_schema.statistics WHERE table_schema = DATABASE() AND table_name IN (${names}) AND non_unique = 0 ORDER BY seq_in_index`,
  sqlite: (
    names: string,
  ) => `SELECT m.name, i.name AS id, 0 AS main, c.name AS part, NOT i.partial AS plain, c.seqno AS at
    FROM sqlite_master m, pragma_index_list(m.name) i, pragma_index_info(i.name) c WHERE m.name IN (${names}) AND i."unique" AND i.origin <> 'pk'
    UNION ALL SELECT m.name, '', 1, c.name, 1, c.pk FROM sqlite_master m, pragma_table_info(m.name) c WHERE m.name IN (${names}) AND c.pk > 0 ORDER BY at`,
}

/** Joins the columns of these tables with the sequences that fill them. */
export const sequencesSql = (
  names: string,
): string => `unnest(ARRAY[${names}]) name JOIN pg_attribute ON attrelid = to_regclass(quote_ident(name)), LATERAL (
      SELECT objid FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = attrelid AND refobjsubid = attnum AND deptype = 'i'
      UNION ALL SELECT refobjid FROM pg_attrdef d JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid
        WHERE adrelid = attrelid AND adnum = attnum AND pg_get_expr(adbin, adrelid) LIKE 'nextval(%'
    ) used JOIN pg_sequence ON seqrelid = objid WHERE seqincrement > 0 AND (atthasdef OR attidentity <> '')`

const placeOf = ({ name, dialect }: Shard) => ({ database: name, dialect: dialect.name })

function* postgresCounters(shard: Shard, names: string, draws: readonly Draw[]): Steps<Counter[]> {
  const text = (value: string): string => textLiteral(shard.dialect, value)
  const sources = [
    `SELECT name, attname::text AS part, seqrelid, 1 AS direct FROM ${sequencesSql(names)}`,
    ...draws.map(
      ({ table, column, sequence }) =>
        `SELECT ${text(table)}, ${text(column)}, to_regclass(${text(sequence)})::oid, 0`,
    ),
  ]
  const rows =
    yield* query(`SELECT DISTINCT ON (name, part, seqrelid) name, part, direct, seqrelid::regclass::text AS sequence, seqincrement::text AS increment,
      seqstart::text AS start, seqmax::text AS max, has_sequence_privilege(seqrelid, 'SELECT')::int AS readable,
      CASE WHEN has_sequence_privilege(seqrelid, 'SELECT, USAGE') THEN pg_sequence_last_value(seqrelid)::text END AS last
    FROM (${sources.join(' UNION ALL ')}) AS used JOIN pg_sequence USING (seqrelid) WHERE seqincrement > 0 ORDER BY name, part, seqrelid, direct DESC`)
  // After RESTART WITH, only the sequence itself shows its position.
  const unused = rows.flatMap(({ last, readable, sequence }, at) =>
    last === null && Number(readable)
      ? [`SELECT ${at} AS at, last_value::text AS next FROM ${sequence}`]
      : [],
  )
  const positions = unused.length > 0 ? yield* query(unused.join(' UNION ALL ')) : []
  return rows.flatMap((row, at) => {
    const increment = BigInt(String(row.increment))
    const position = row.last ?? positions.find((one) => Number(one.at) === at)?.next
    if (position === undefined) return []
    return {
      ...placeOf(shard),
      start: BigInt(String(row.start)),
      isIndirect: Number(row.direct) === 0,
      table: String(row.name),
      column: String(row.part),
      name: String(row.sequence),
      next: BigInt(String(position)) + (row.last === null ? 0n : increment),
      increment,
      max: BigInt(String(row.max)),
    }
  })
}

/** `next` is beyond the numbers that the server has cached. */
export function* readMariadbSequence(
  sequence: string,
): Steps<Required<Pick<Counter, 'next' | 'start' | 'max' | 'increment'>>> {
  const [row = {}] =
    yield* query(`SELECT CONCAT(next_not_cached_value) AS next, CONCAT(start_value) AS start, CONCAT(maximum_value) AS max,
    CONCAT(IF(increment = 0, @@GLOBAL.auto_increment_increment, increment)) AS increment FROM ${sequence}`)
  const number = (name: string): bigint => BigInt(textOf(row[name]))
  return {
    next: number('next'),
    start: number('start'),
    max: number('max'),
    increment: number('increment'),
  }
}

function* mysqlCounters(shard: Shard, names: string, draws: readonly Draw[]): Steps<Counter[]> {
  const rows =
    yield* query(`SELECT table_name AS name, column_name AS part, @@auto_increment_increment AS increment, @@auto_increment_offset AS start
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name IN (${names}) AND extra LIKE '%auto_increment%'`)
  const counters: Counter[] = []
  for (const { table, column, sequence } of draws) {
    const position = yield* readMariadbSequence(sequence)
    counters.push({
      ...placeOf(shard),
      ...position,
      table,
      column,
      name: sequence,
      isIndirect: true,
    })
  }
  for (const row of rows) {
    const table = textOf(row.name)
    // MySQL caches this value for a day in information_schema.
    const [shown] = yield* query(`SHOW CREATE TABLE ${shard.dialect.quote(table)}`)
    const least = BigInt(
      /^\) .*?AUTO_INCREMENT=(\d+)/m.exec(textOf(shown?.['Create Table']))?.[1] ?? 1,
    )
    const increment = BigInt(textOf(row.increment))
    const next =
      least + ((((BigInt(textOf(row.start)) - least) % increment) + increment) % increment)
    counters.push({
      ...placeOf(shard),
      table,
      column: textOf(row.part),
      name: table,
      next,
      increment,
      max: unlimited,
    })
  }
  return counters
}

/** A plain `INTEGER PRIMARY KEY` is also how SQLite stores ids that the application supplies, so only the keyword counts. */
function* sqliteCounters(shard: Shard, names: string): Steps<Counter[]> {
  const rows =
    yield* query(`SELECT m.name, c.name AS part, m.sql FROM sqlite_master m, pragma_table_info(m.name) c
    WHERE m.name IN (${names}) AND c.pk = 1`)
  const counters: Counter[] = []
  for (const row of rows) {
    if (!/\bautoincrement\b/i.test(sqlCode(String(row.sql), 'sqlite'))) continue
    const table = String(row.name)
    const [used] = yield* query(
      `SELECT CAST(seq AS TEXT) AS last FROM sqlite_sequence WHERE name = '${table}'`,
    )
    const next = BigInt(String(used?.last ?? 0)) + 1n
    counters.push({
      ...placeOf(shard),
      table,
      column: String(row.part),
      name: table,
      next,
      increment: 1n,
      max: unlimited,
    })
  }
  return counters
}

const counterReaders = { postgres: postgresCounters, mysql: mysqlCounters, sqlite: sqliteCounters }

/** The catalog of MariaDB shows a key WITHOUT OVERLAPS as a plain one that ends in the two columns of the period. */
function* markPeriodKeys(shard: Shard, indexes: readonly UniqueIndex[]): Steps<UniqueIndex[]> {
  const { quote } = shard.dialect
  const marked: UniqueIndex[] = []
  for (const index of indexes) {
    const leading = index.columns.slice(0, -2)
    const [shown] = leading[0] ? yield* query(`SHOW CREATE TABLE ${quote(index.table)}`) : []
    const keys = textOf(shown?.['Create Table']).matchAll(/\((.*),`([^`]+)` WITHOUT OVERLAPS\)/g)
    const period = [...keys].find(([, columns]) => columns === String(leading.map(quote)))?.[2]
    const columns = [...leading, `${period} WITHOUT OVERLAPS`]
    marked.push(period ? { ...index, columns, isPlain: false, isExclusion: true } : index)
  }
  return marked
}

export function* readUniqueness(
  shard: Shard,
  tables: Tables,
  draws: readonly Draw[] = [],
): Steps<Uniqueness> {
  const names = quoteNames(tables.keys())
  if (shard.dialect.name === 'postgres') yield* query('SET LOCAL jit = off')
  const rows = yield* query(indexParts[shard.dialect.name](names))
  const listed = groupBy(rows, ({ name, id }) => `${textOf(name)}.${textOf(id)}`).map((parts) => ({
    name: textOf(parts[0]?.id),
    table: textOf(parts[0]?.name),
    columns: parts.map(({ part }) => textOf(part ?? 'an expression')),
    isPrimary: Number(parts[0]?.main) === 1,
    isPlain: parts.every(({ part, plain }) => part !== null && Number(plain) === 1),
    isExclusion: Number(parts[0]?.exclusion) === 1,
  }))
  const indexes = shard.dialect.name === 'mysql' ? yield* markPeriodKeys(shard, listed) : listed
  const allCounters = yield* counterReaders[shard.dialect.name](shard, names, draws)
  const counters = allCounters.filter(
    ({ table, column, isIndirect }) =>
      !isIndirect &&
      indexes.some((index) => index.table === table && String(index.columns) === column),
  )
  return { indexes, counters, allCounters }
}

const tableShardsOf = ({ tableShards }: Definition, table: string) =>
  [...tableShards.values()].find(({ names }) => names.includes(table))

/** Whether it lacks a column of the shard key or of the table key. */
export const lacksKeys = (definition: Definition, { table, columns }: UniqueIndex): boolean =>
  [...(definition.tables.get(table) ?? []), ...(tableShardsOf(definition, table)?.keys ?? [])].some(
    (key) => !columns.includes(key),
  )

const logicalName = (definition: Definition, table: string): string =>
  tableShardsOf(definition, table)?.table ?? table

export const counterId = (definition: Definition, { table, column }: Counter): string =>
  `${logicalName(definition, table)}.${column}`

const gcd = (one: bigint, other: bigint): bigint => (other === 0n ? one : gcd(other, one % other))

export type CounterPair = readonly [lower: Counter, higher: Counter]

/** Yields the counters of one column that neither an offset nor a maximum keeps apart. The application supplies keys itself. */
export function* rivalCounters(
  definition: Definition,
  all: readonly Pick<Uniqueness, 'counters'>[],
): Generator<CounterPair> {
  const counters = all
    .flatMap((one) => one.counters)
    .filter(
      ({ table, column }) =>
        !definition.tables.get(table)?.includes(column) &&
        !tableShardsOf(definition, table)?.keys.includes(column),
    )
    .sort((one, other) => Number(one.next - other.next))
  for (const group of groupBy(counters, (counter) => counterId(definition, counter))) {
    for (const [at, lower] of group.entries()) {
      for (const higher of group.slice(at + 1)) {
        const isShared = lower.database === higher.database && lower.name === higher.name
        const isInStep = (higher.next - lower.next) % gcd(lower.increment, higher.increment) === 0n
        if (!isShared && isInStep && higher.next <= lower.max) yield [lower, higher]
      }
    }
  }
}

const counterRemedies = {
  postgres:
    ', or give each sequence its own offset, as in ALTER SEQUENCE … INCREMENT BY 64 START WITH an unused id RESTART',
  mysql: ', or give each database its own auto_increment_offset under one auto_increment_increment',
  sqlite: '',
}

export function describeRivals([one, other]: CounterPair): string {
  const place = ({ table, column, database }: Counter): string =>
    `${table}.${column} in "${database}"`
  const isLocal = one.dialect === 'mysql' && one.database === other.database
  const remedy = isLocal ? '' : counterRemedies[one.dialect]
  return `${place(one)} and ${place(other)} generate the same ids; let the application supply unique ids and drop the column's counter${remedy}`
}

/** Describes each `table.column` whose counters repeat each other's ids. */
export function repeatingCounters(
  definition: Definition,
  all: readonly Uniqueness[],
): Map<string, string> {
  const problems = new Map<string, string>()
  for (const pair of rivalCounters(definition, all)) {
    const id = counterId(definition, pair[0])
    if (pair[1].next - pair[0].next < rangeMin && !problems.has(id))
      problems.set(id, describeRivals(pair))
  }
  return problems
}

interface LocalIndex extends UniqueIndex {
  readonly id: string
  readonly subject: string
  /** The key columns that it lacks. */
  readonly missing: readonly string[]
}

export function localIndexes(definition: Definition, all: readonly Uniqueness[]): LocalIndex[] {
  return (all[0]?.indexes ?? []).flatMap((index) => {
    const { table, columns } = index
    const shardKey = all.length > 1 ? (definition.tables.get(table) ?? []) : []
    const keys = new Set([...shardKey, ...(tableShardsOf(definition, table)?.keys ?? [])])
    const missing = [...keys].filter((key) => !columns.includes(key))
    const name = logicalName(definition, table)
    const id = `${name}.${columns}`
    const subject = `${name} (${columns})`
    const ids = definition.generatedIds.get(name) ?? []
    const hasGeneratedId = ids.some((column) => columns.includes(column))
    return missing.length > 0 && !hasGeneratedId ? { ...index, id, subject, missing } : []
  })
}
