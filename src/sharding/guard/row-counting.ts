/**
 * The part of a broadcast table's triggers that counts for `../broadcast/row-counters.ts`.
 *
 * A change of a referenced value counts 1, or 2 if it becomes NULL, and 0 if it was NULL. So a row that reaches its final value by way
 * of another always counts more than the direct change would.
 */

import { findReferencedColumns, readReferences } from '../broadcast/foreign-keys.ts'
import { readPrimaryKey } from '../database/catalog.ts'
import type { Dialect } from '../database/dialects.ts'
import type { Shard, Steps } from '../database/shard.ts'
import type { RuleContext, TriggerEvent } from './rules.ts'
import { counterVariable, digestOf, type RowCounter } from './settings.ts'

export interface CountedColumns {
  readonly primaryKey: readonly string[]
  readonly referenced: readonly string[]
}

export const mysqlNoColumn = 1054

export function* readCountedColumns(shard: Shard, table: string): Steps<CountedColumns> {
  const primaryKey = yield* readPrimaryKey(shard, table)
  const references = yield* readReferences(shard, [table])
  return { primaryKey, referenced: findReferencedColumns(references, { table, primaryKey }) }
}

/** It names no column, so that the user can rename or drop any. */
export function countOnPostgres(
  { set, dialect }: RuleContext,
  table: string,
  event: TriggerEvent,
): string {
  const variable = (counter: RowCounter): string =>
    `'${counterVariable(dialect, set, table, counter)}'`
  const read = (counter: RowCounter): string =>
    `concat(0, current_setting(${variable(counter)}, true))::int`
  const add = (counter: RowCounter, amount: string): string =>
    `PERFORM set_config(${variable(counter)}, (${read(counter)} + ${amount})::text, true);`
  if (event !== 'UPDATE') return event === 'DELETE' ? add('deleted', '1') : ''
  const differs = '($1).%1$I::text COLLATE "C" IS DISTINCT FROM ($2).%1$I::text'
  return `DECLARE key_sql text; values_sql text; has_new_key boolean; new_values int; BEGIN
    SELECT string_agg(format('${differs}', attname), ' OR ') FILTER (WHERE attnum = ANY (conkey)),
        string_agg(format('(${differs} AND ($1).%1$I IS NOT NULL)::int * (1 + (($2).%1$I IS NULL)::int)', attname), ' + ') FILTER (WHERE attnum <> ALL (conkey))
      INTO key_sql, values_sql FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid WHERE conrelid = TG_RELID AND contype = 'p'
        AND attnum = ANY (conkey || ARRAY(SELECT unnest(confkey) FROM pg_constraint WHERE confrelid = TG_RELID));
    EXECUTE format('SELECT %s, %s', coalesce(key_sql, 'false'), coalesce(values_sql, '0'))
      INTO has_new_key, new_values USING OLD, NEW;
    IF has_new_key THEN ${add('changed_keys', '1')} ELSE ${add('changed_values', 'new_values')} END IF;
  END;`
}

/** For MySQL and SQLite. */
export const changedValuesSql = (
  columns: readonly string[],
  differs: (column: string) => string,
): string =>
  columns
    .map((name) => `(${differs(name)} AND OLD.${name} IS NOT NULL) * (1 + (NEW.${name} IS NULL))`)
    .join(' + ') || '0'

/** The same count for two SQL literals. */
export function countChangedValue(before: string | undefined, after: string | undefined): number {
  if (before === after || before === 'NULL') return 0
  return after === 'NULL' ? 2 : 1
}

/** A hash of a row's primary key, in letters and digits. @param row `OLD.`, `NEW.` or nothing. */
export function keyHashSql(
  { name, quote }: Dialect,
  primaryKey: readonly string[],
  row = '',
): string {
  const columns = primaryKey.map((column) => row + quote(column))
  if (name === 'postgres') return `md5(ROW(${columns})::text COLLATE "C")`
  if (name === 'sqlite') return `hex(${columns.map((column) => `quote(${column})`).join(' || ')})`
  return `CRC32(CONCAT_WS(',', ${columns.map((column) => `HEX(CONVERT(${column} USING utf8mb4))`)}))`
}

/** A longer list of written rows becomes NULL, which stands for all rows. */
export const writtenLengthMax = 20_000

/** MySQL's list begins with this, so that a trigger notices if the table has another primary key by now. */
export const writtenPrefix = (primaryKey: readonly string[]): string => digestOf(String(primaryKey))

function recordOnMysql(
  dialect: Dialect,
  list: string,
  primaryKey: readonly string[],
  event: TriggerEvent,
): string {
  const forget = `SET ${list} = NULL;`
  if (primaryKey.length === 0) return forget
  const hash = keyHashSql(dialect, primaryKey, event === 'INSERT' ? 'NEW.' : 'OLD.')
  return `BEGIN DECLARE EXIT HANDLER FOR ${mysqlNoColumn} ${forget}
    SET ${list} = IF(CAST(${list} AS BINARY) LIKE '${writtenPrefix(primaryKey)}%' AND LENGTH(${list}) < ${writtenLengthMax}, CONCAT(CAST(${list} AS BINARY), ',', ${hash}), NULL); END;`
}

export function countOnMysql(
  { set, dialect }: RuleContext,
  table: string,
  event: TriggerEvent,
  { primaryKey, referenced }: CountedColumns,
): string {
  const variable = (counter: RowCounter): string => counterVariable(dialect, set, table, counter)
  const add = (counter: RowCounter, amount: string): string =>
    `SET ${variable(counter)} = ${variable(counter)} + ${amount};`
  const record = recordOnMysql(dialect, variable('written'), primaryKey, event)
  if (event === 'INSERT') return `${record} ${add('inserted', '1')}`
  const isUnenforced = '(NOT @@foreign_key_checks)'
  const common = `${record} ${add('unenforced', isUnenforced)}`
  if (event === 'DELETE')
    return `${common} ${add('deleted', '1')} ${add('unenforced_deleted', isUnenforced)}`
  const differs = (name: string): string =>
    `NOT (CAST(NEW.${name} AS BINARY) <=> CAST(OLD.${name} AS BINARY))`
  return `${common} BEGIN DECLARE EXIT HANDLER FOR ${mysqlNoColumn} BEGIN END;
    IF ${primaryKey.map(dialect.quote).map(differs).join(' OR ') || 'FALSE'} THEN ${add('changed_keys', '1')}
    ELSE ${add('changed_values', changedValuesSql(referenced.map(dialect.quote), differs))} END IF; END;`
}
