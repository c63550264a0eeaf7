/**
 * The mover on MySQL and MariaDB. It switches foreign keys off for its session. A session cannot skip triggers, so the
 * mover repairs what they do to sharded tables, and `check()` refuses those whose effect it cannot repair. A trigger can test
 * `@holdfast_resharding` to skip itself.
 */

import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Catalog, Tables } from '../../database/catalog.ts'
import type { Row } from '../../database/dialects.ts'
import { quoteNames } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { groupBy } from '../../sql/list.ts'
import { type Engine, type EngineSchema, isAboutKeyOnly, triggerTraits } from './engine.ts'

type Texts = Readonly<Record<string, string>>

function* queryTexts(select: string): Steps<Texts[]> {
  const toEntries = (row: Row) =>
    Object.entries(row).map(([name, value]) => [name, textOf(value ?? '')])
  return (yield* query(select)).map((row) => Object.fromEntries(toEntries(row)))
}

function* readChecks(shard: Shard, tables: Tables, catalog: Catalog): Steps<string[]> {
  const checks: string[] = []
  for (const table of tables.keys()) {
    const [shown = {}] = yield* queryTexts(`SHOW CREATE TABLE ${shard.dialect.quote(table)}`)
    for (const [, check = ''] of (shown['Create Table'] ?? '').matchAll(/ CHECK (\(.*\)),?$/gm)) {
      if (!isAboutKeyOnly(check, table, tables, catalog)) checks.push(`${table} CHECK ${check}`)
    }
  }
  return checks
}

/** @param scope a further condition. Without one, MariaDB opens the tables of all databases. */
function* readForeignKeys(
  { dialect }: Shard,
  names: string,
  scope = '',
): Steps<EngineSchema['foreignKeys']> {
  const rows =
    yield* queryTexts(`SELECT constraint_name AS name, column_name AS own, referenced_column_name AS referred,
      NULLIF(table_schema, DATABASE()) AS child_schema, table_name AS child,
      NULLIF(referenced_table_schema, DATABASE()) AS parent_schema, referenced_table_name AS parent
    FROM information_schema.key_column_usage WHERE referenced_table_name IS NOT NULL ${scope}
      AND (table_schema = DATABASE() AND table_name IN (${names})
        OR referenced_table_schema = DATABASE() AND referenced_table_name IN (${names})) ORDER BY ordinal_position`)
  const qualify = (...parts: (string | undefined)[]): string =>
    parts.flatMap((part) => (part ? [dialect.quote(part)] : [])).join('.')
  return groupBy(rows, (row) => String([row.child_schema, row.child, row.name])).map((parts) => ({
    child: qualify(parts[0]?.child_schema, parts[0]?.child),
    parent: qualify(parts[0]?.parent_schema, parts[0]?.parent),
    columns: parts.map(({ own = '' }) => own),
    parentColumns: parts.map(({ referred = '' }) => referred),
  }))
}

function* readSchema(shard: Shard, tables: Tables, catalog: Catalog): Steps<EngineSchema> {
  const names = quoteNames(tables.keys())
  const isSharded = `table_schema = DATABASE() AND table_name IN (${names})`
  const isUserTrigger = `event_object_schema = DATABASE() AND event_object_table IN (${names}) AND trigger_name NOT LIKE 'holdfast_guard_%'`
  const unsupported =
    yield* queryTexts(`SELECT table_name AS name, IF(table_type = 'BASE TABLE', engine, table_type) AS kind
    FROM information_schema.tables WHERE ${isSharded} AND (table_type <> 'BASE TABLE' OR engine NOT IN ('InnoDB', 'ROCKSDB'))`)
  const parts =
    yield* queryTexts(`SELECT table_name AS name, index_name AS id, column_name AS part, sub_part AS prefix
    FROM information_schema.statistics WHERE ${isSharded} AND non_unique = 0 ORDER BY seq_in_index`)
  const indexes = groupBy(parts, ({ name, id }) => `${name}.${id}`)
  const columns =
    yield* queryTexts(`SELECT CONCAT(table_name, '.', column_name, IF(is_nullable = 'NO', ' NOT NULL', ' NULL'),
    IFNULL(CONCAT(' COLLATE ', collation_name), '')) AS trait FROM information_schema.columns WHERE ${isSharded}`)
  const triggers = (yield* queryTexts(`SELECT action_statement AS body
    FROM information_schema.triggers WHERE ${isUserTrigger}
      AND event_manipulation <> 'UPDATE'`)).filter(
    ({ body = '' }) => !/@holdfast_resharding\b/i.test(body),
  )
  // MariaDB shows a missing default as the text NULL.
  const defaults =
    yield* queryTexts(`SELECT CONCAT(table_name, '.', column_name, ' DEFAULT') AS trait
    FROM information_schema.columns WHERE ${isSharded} AND (column_default <> 'NULL' OR extra LIKE '%auto_increment%')`)
  const times =
    yield* queryTexts(`SELECT event_object_table AS name, CONCAT(action_timing, ' ', event_manipulation) AS time
    FROM information_schema.triggers WHERE ${isUserTrigger}`)
  const foreignKeys = yield* readForeignKeys(shard, names)
  return {
    foreignKeys,
    primaryKeys: new Map(
      indexes
        .filter(([first]) => first?.id === 'PRIMARY')
        .map((index) => [index[0]?.name ?? '', index.map(({ part = '' }) => part)]),
    ),
    traits: [
      ...[...columns, ...defaults].map(({ trait = '' }) => trait),
      ...triggerTraits(times),
      ...indexes.map(
        (index) =>
          `${index[0]?.name} UNIQUE (${index.map(({ part, prefix }) => (prefix ? `${part}(${prefix})` : part))})`,
      ),
      ...foreignKeys.map(
        (key) => `${key.child} FOREIGN KEY (${key.columns}) REFERENCES ${key.parent}`,
      ),
      ...(yield* readChecks(shard, tables, catalog)),
    ],
    obstacles: unsupported.map(
      ({ name, kind }) => `${name} is ${kind}; expected a plain InnoDB table`,
    ),
    firesTriggers: triggers.length > 0,
    sequences: [],
  }
}

/**
 * As in a dump, an id of 0 and an invalid date are stored as they are. A value that this lenient mode changes fails the
 * checksum. The transaction's envelope restores the time zone, and a failure closes the connection.
 */
function* withSettings<Result>(steps: Steps<Result>): Steps<Result> {
  yield* query(`SET @holdfast_mode = @@sql_mode, @holdfast_checks = @@foreign_key_checks, @holdfast_resharding = 1,
    sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', foreign_key_checks = 0, time_zone = '+00:00'`)
  const result = yield* steps
  yield* query(
    'SET sql_mode = @holdfast_mode, foreign_key_checks = @holdfast_checks, @holdfast_resharding = NULL',
  )
  return result
}

export const mysqlEngine: Engine = {
  readSchema: (shard, tables, catalog) => shard.read(readSchema(shard, tables, catalog)),
  readGuardedForeignKeys: (shard, tables) =>
    readForeignKeys(shard, quoteNames(tables.keys()), 'AND table_schema = DATABASE()'),
  reading: withSettings,
  writing: (_shard, _schema, work) => withSettings(work(false)),
}
