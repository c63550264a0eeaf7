/**
 * Moves seeds to their databases and table shards. Seeds are the rows that migrations have inserted before the first start,
 * which are all in the first table shard of the home database (`state.ts`).
 *
 * The moves are steps of one atomic change. All rows are read before and after them, and any difference fails the change,
 * because a cascade or a trigger of the user could otherwise delete or alter rows unnoticed.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { ConfigurationError, outcomeOf } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { type Column, findColumns, readKeyKinds } from '../../database/catalog.ts'
import { joinBalanced, quoteNames, textLiteral, tupleSql } from '../../database/literals.ts'
import { canonicalKey } from '../../map/shard-key.ts'
import { bucketFinder } from '../../map/split-ranges.ts'
import { tableName } from '../../map/table-shards.ts'
import { insertSql } from '../../resharding/rows/row-sql.ts'
import { engines } from '../../resharding/schema/schema.ts'
import { ask, type ConnectedShard, typedError } from '../connections.ts'
import type { Draft } from '../draft.ts'
import type { Step } from '../journal.ts'
import { useSettings } from '../settings.ts'
import { firstTable, hasRows } from './state.ts'

/** They are moved in memory. More rows are not seeds, and the start reports those that are misplaced. */
const seedsMax = 100_000
const rowsPerStatement = 100

/** One text form for each value. On MySQL the rows arrive in any order, and triggers can skip themselves as in a resharding. */
const exactSettings: Record<string, Step['settings']> = {
  postgres: [
    ['datestyle', "'ISO, YMD'"],
    ['intervalstyle', "'postgres'"],
    ['extra_float_digits', "'3'"],
    ['row_security', "'off'"],
  ],
  mysql: [
    ['time_zone', "'+00:00'"],
    ['sql_mode', "'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'"],
    ['foreign_key_checks', '0'],
    ['@holdfast_resharding', '1'],
  ],
}

interface Seed {
  readonly tuple: string
  /** The condition that selects all rows of its keys. */
  readonly where: string
  readonly database: string
  readonly table: string
}

interface SeededTable {
  readonly logical: string
  readonly first: string
  readonly fields: readonly Column[]
  readonly misplaced: readonly Seed[]
}

async function readSeeds(draft: Draft, logical: string): Promise<SeededTable> {
  const { set, home, owners, splits } = draft
  const { dialect } = home
  const first = firstTable(set, logical)
  const split = set.tableShards.get(logical)
  const shardKey = set.logicalTables.get(logical) ?? []
  const keys = [...shardKey, ...(split?.keys ?? [])]
  const kinds = await home.read(readKeyKinds(home, new Map([[first, keys]]), []))
  const fields = (await home.read(findColumns(home, first))).filter((one) => !one.isGenerated)
  const texts = keys.map((key) => dialect.keyText([dialect.quote(key)]))
  const outputs = texts.map(
    (text, at) =>
      `CASE WHEN ${dialect.quote(keys[at] ?? '')} IS NOT NULL THEN ${text} END AS k${at}`,
  )
  const rows = await ask(
    home,
    `SELECT ${tupleSql(dialect, fields)} AS tuple, ${outputs} FROM ${dialect.quote(first)} LIMIT ${seedsMax + 1}`,
  )
  const bucketOf = bucketFinder(set.placement, splits)
  const seeds = (rows.length > seedsMax ? [] : rows).map((row): Seed => {
    const parts = keys.map((_, at) => (row[`k${at}`] === null ? null : textOf(row[`k${at}`])))
    const { length } = shardKey
    const key = canonicalKey(parts.slice(0, length), kinds.slice(0, length), `key of ${logical}`)
    return {
      tuple: textOf(row.tuple),
      database: owners[bucketOf(key)] ?? '',
      table: split ? tableName(split, kinds.slice(length), parts.slice(length)) : first,
      where: texts
        .map((text, at) => `${text} = ${textLiteral(dialect, parts[at] ?? '')}`)
        .join(' AND '),
    }
  })
  const misplaced = seeds.filter(({ database, table }) => database !== home.name || table !== first)
  return { logical, first, fields, misplaced }
}

function inChunks<Item>(items: readonly Item[]): Item[][] {
  return Array.from({ length: Math.ceil(items.length / rowsPerStatement) }, (_, at) =>
    items.slice(at * rowsPerStatement, (at + 1) * rowsPerStatement),
  )
}

function insertsFor(
  { name, dialect }: ConnectedShard,
  { fields, misplaced }: SeededTable,
): string[] {
  const own = misplaced.filter(({ database }) => database === name)
  return [...new Set(own.map(({ table }) => table))].flatMap((table) =>
    inChunks(own.filter((seed) => seed.table === table).map(({ tuple }) => tuple)).map((tuples) =>
      insertSql(dialect, { table: dialect.quote(table), fields }, tuples),
    ),
  )
}

/** Postgres checks foreign keys at the end of a statement, so one statement needs no order. Its triggers are off meanwhile. */
async function asOneStatement(
  { set }: Draft,
  shard: ConnectedShard,
  writes: readonly string[],
): Promise<readonly string[]> {
  if (shard.dialect.name !== 'postgres' || writes.length === 0) return writes
  const triggers = await ask(
    shard,
    `SELECT tgrelid::regclass::text AS relation, quote_ident(tgname) AS name FROM pg_trigger
      WHERE NOT tgisinternal AND tgenabled = 'O' AND tgrelid IN (SELECT to_regclass(quote_ident(one)) FROM unnest(ARRAY[${quoteNames(set.tables.keys())}]) one)`,
  )
  const alter = (verb: string): string[] =>
    triggers.map(({ relation, name }) => `ALTER TABLE ${relation} ${verb} TRIGGER ${name}`)
  const text = `WITH ${writes.map((write, at) => `holdfast_${at} AS (${write})`)} SELECT 1`
  return ['SET CONSTRAINTS ALL IMMEDIATE', ...alter('DISABLE'), text, ...alter('ENABLE')]
}

/** A copied row does not advance a sequence on Postgres. */
async function sequenceSql({ home }: Draft, tables: readonly SeededTable[]): Promise<string[]> {
  if (home.dialect.name !== 'postgres') return []
  const rows = await ask(
    home,
    `SELECT format('SELECT setval(%L, %s)', name, pg_sequence_last_value(name::regclass)) AS text FROM (
      SELECT pg_get_serial_sequence(attrelid::regclass::text, attname) AS name FROM pg_attribute WHERE attnum > 0 AND NOT attisdropped
        AND attrelid IN (SELECT to_regclass(quote_ident(one)) FROM unnest(ARRAY[${quoteNames(tables.map(({ first }) => first))}]) one)
    ) found WHERE pg_sequence_last_value(name::regclass) IS NOT NULL`,
  )
  return rows.map(({ text }) => textOf(text))
}

/** The rows of all databases, in one order. */
async function readAll(
  { set, members }: Draft,
  tables: readonly SeededTable[],
): Promise<Map<string, string>> {
  const all = new Map<string, string>()
  for (const { logical, fields } of tables) {
    const tuples: string[][] = []
    for (const shard of members)
      for (const table of set.tableShards.get(logical)?.names ?? [logical]) {
        const text = `SELECT ${tupleSql(shard.dialect, fields)} AS tuple FROM ${shard.dialect.quote(table)} LIMIT ${seedsMax}`
        tuples.push((await ask(shard, text)).map(({ tuple }) => textOf(tuple)))
      }
    all.set(logical, tuples.flat().sort().join('\n'))
  }
  return all
}

/** MySQL has moved the rows without its foreign keys. */
async function requireParents({ set }: Draft, shard: ConnectedShard): Promise<void> {
  const { quote, name } = shard.dialect
  const read = engines[name].readGuardedForeignKeys
  const foreignKeys = read && name === 'mysql' ? await shard.read(read(shard, set.tables)) : []
  for (const { child, parent, columns, parentColumns } of foreignKeys) {
    const own = columns.map((column) => `child.${quote(column)}`)
    const joined = parentColumns.map((column, at) => `parent.${quote(column)} = ${own[at]}`)
    const orphans = `SELECT 1 FROM ${child} child WHERE ${own.join(' IS NOT NULL AND ')} IS NOT NULL
      AND NOT EXISTS (SELECT 1 FROM ${parent} parent WHERE ${joined.join(' AND ')}) LIMIT 1`
    if ((await ask(shard, orphans)).length > 0)
      throw new ConfigurationError(
        `a row of ${child} refers to a row of ${parent} in another shard`,
      )
  }
}

async function moveSeeds(draft: Draft, logicalTables: readonly string[]): Promise<void> {
  const { set, home, members } = draft
  const { dialect } = home
  const tables: SeededTable[] = []
  for (const logical of logicalTables)
    if (await hasRows(home, firstTable(set, logical))) tables.push(await readSeeds(draft, logical))
  if (tables.every(({ misplaced }) => misplaced.length === 0)) return
  const before = await readAll(draft, tables)
  const deletes = tables.flatMap(({ first, misplaced }) =>
    inChunks([...new Set(misplaced.map(({ where }) => where))]).map(
      (chunk) => `DELETE FROM ${dialect.quote(first)} WHERE ${joinBalanced(chunk, 'OR')}`,
    ),
  )
  for (const shard of members) {
    const inserts = tables.flatMap((table) => insertsFor(shard, table))
    const texts = [
      ...(shard === home ? await asOneStatement(draft, shard, deletes) : []),
      ...(await asOneStatement(draft, shard, inserts)),
      ...(shard === home ? [] : await sequenceSql(draft, tables)),
    ]
    for (const text of texts) {
      await ask(shard, text)
      draft.steps.push({ text, only: shard.name, settings: exactSettings[dialect.name] })
    }
    await requireParents(draft, shard)
  }
  for (const [table, rows] of await readAll(draft, tables))
    if (rows !== before.get(table))
      throw new ConfigurationError(`a trigger or a foreign key would change rows of ${table}`)
}

/** @param tables the logical tables that exist. @throws {ConfigurationError} */
export async function placeSeeds(draft: Draft, tables: readonly string[]): Promise<void> {
  const { members, home } = draft
  const settings = new Map(exactSettings[home.dialect.name])
  const restores = await Promise.all(members.map((shard) => useSettings(shard, settings)))
  await moveSeeds(draft, tables).catch((cause: unknown) => {
    if (outcomeOf(typedError(cause)) !== 'invalid') throw cause
    throw new ConfigurationError(
      `the rows that migrations have written cannot be moved to their shards: ${errorMessage(cause)}; change or delete them in another migration, and insert them through the pool after the start`,
      { cause },
    )
  })
  for (const restore of restores) await restore()
}
