/** The foreign keys that refer to broadcast tables, and the rows that use them. */

import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { findColumns } from '../database/catalog.ts'
import type { Dialect, Row } from '../database/dialects.ts'
import { quoteNames, textLiteral } from '../database/literals.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import type { ShardSet } from '../map/shard-map.ts'
import type { Change } from './recording/events.ts'
import { selectLatest } from './rows.ts'

/** `undefined` stands for RESTRICT and NO ACTION. */
export type Action = 'CASCADE' | 'SET NULL' | 'SET DEFAULT' | undefined

export interface Reference {
  readonly child: string
  readonly parent: string
  readonly columns: string[]
  readonly parentColumns: string[]
  readonly onDelete: Action
  readonly onUpdate: Action
}

const selects = {
  postgres: (names: string) =>
    `SELECT c.oid AS id, t.relname AS child, p.relname AS parent, a.attname AS own, b.attname AS referred,
      confdeltype::text AS on_delete, confupdtype::text AS on_update
    FROM pg_constraint c JOIN pg_class t ON t.oid = conrelid JOIN pg_class p ON p.oid = confrelid
    CROSS JOIN unnest(conkey, confkey) k (own, referred)
    JOIN pg_attribute a ON a.attrelid = conrelid AND a.attnum = k.own
    JOIN pg_attribute b ON b.attrelid = confrelid AND b.attnum = k.referred
    WHERE conparentid = 0 AND confrelid IN (SELECT to_regclass(quote_ident(name)) FROM unnest(ARRAY[${names}]) name)`,
  mysql: (names: string) =>
    `SELECT k.constraint_name AS id, k.table_name AS child, k.referenced_table_name AS parent, column_name AS own,
      referenced_column_name AS referred, delete_rule AS on_delete, update_rule AS on_update
    FROM information_schema.key_column_usage k
    LEFT JOIN (SELECT DISTINCT table_name, constraint_name, delete_rule, update_rule
      FROM information_schema.referential_constraints WHERE constraint_schema = DATABASE()) r
      ON k.table_name = r.table_name AND k.constraint_name = r.constraint_name
    WHERE k.table_schema = DATABASE() AND k.referenced_table_name IN (${names})`,
  sqlite: (names: string) =>
    `SELECT f.id, m.name AS child, f."table" AS parent, f."from" AS own, on_delete, on_update,
      coalesce(f."to", (SELECT name FROM pragma_table_info(f."table") WHERE pk = f.seq + 1)) AS referred
    FROM sqlite_master m, pragma_foreign_key_list(m.name) f
    WHERE m.type = 'table' AND f."table" COLLATE NOCASE IN (${names})`,
}

/** Postgres names an action with a letter. */
const actions: Readonly<Record<string, Action>> = {
  c: 'CASCADE',
  n: 'SET NULL',
  d: 'SET DEFAULT',
  CASCADE: 'CASCADE',
  'SET NULL': 'SET NULL',
  'SET DEFAULT': 'SET DEFAULT',
}

/** MariaDB's catalog shows the rules only to an account that may write the whole database. */
function* readHiddenRules({ quote }: Dialect, { id, child }: Row): Steps<Row> {
  const [shown] = yield* query(`SHOW CREATE TABLE ${quote(textOf(child))}`)
  const unquoted = (text: unknown): string => textOf(text).replace(/[`"]/g, '')
  const line = unquoted(shown?.['Create Table'])
    .split('\n')
    .find((text) => text.startsWith(`  CONSTRAINT ${unquoted(id)} FOREIGN KEY`))
  const ruleOf = (event: string): string =>
    new RegExp(` ON ${event} (CASCADE|SET \\w+)`).exec(line ?? '')?.[1] ?? ''
  return { on_delete: ruleOf('DELETE'), on_update: ruleOf('UPDATE') }
}

export function* readReferences({ dialect }: Shard, tables: readonly string[]): Steps<Reference[]> {
  const references = new Map<string, Reference>()
  for (const row of yield* query(selects[dialect.name](quoteNames(tables)))) {
    const id = `${textOf(row.child)} ${textOf(row.id)}`
    const rules = row.on_delete === null ? yield* readHiddenRules(dialect, row) : row
    const reference = references.get(id) ?? {
      child: textOf(row.child),
      parent: textOf(row.parent),
      columns: [],
      parentColumns: [],
      onDelete: actions[textOf(rules.on_delete)],
      onUpdate: actions[textOf(rules.on_update)],
    }
    reference.columns.push(textOf(row.own))
    reference.parentColumns.push(textOf(row.referred))
    references.set(id, reference)
  }
  return [...references.values()]
}

/** Returns the nullable columns with which these tables refer to each other. */
export function* readOptionalReferences(
  shard: Shard,
  tables: readonly string[],
): Steps<{ table: string; column: string }[]> {
  const optional: { table: string; column: string }[] = []
  for (const { child, columns } of yield* readReferences(shard, tables)) {
    const table = tables.find((name) => isSameName(name, child))
    if (table === undefined) continue
    const nullable = (yield* findColumns(shard, table)).filter(({ isNullable }) => isNullable)
    for (const column of columns)
      if (nullable.some(({ name }) => isSameName(column, name))) optional.push({ table, column })
  }
  return optional
}

/** Call it before a change of these tables. Its result checks deferred constraints, for which SQLite has no statement but COMMIT. */
export function* watchDeferred(
  { dialect, name }: Shard,
  tables: readonly string[],
  { areAllDeferred }: { readonly areAllDeferred?: boolean } = {},
): Steps<() => Steps<void>> {
  function* countViolations(): Steps<number> {
    if (dialect.name !== 'sqlite' || tables.length === 0) return 0
    const [row] =
      yield* query(`SELECT count(*) AS total FROM pragma_foreign_keys CROSS JOIN sqlite_master m CROSS JOIN pragma_foreign_key_check(m.name)
      WHERE foreign_keys AND m.type = 'table' AND m.sql LIKE '%${areAllDeferred ? 'references' : 'deferred'}%' AND parent COLLATE NOCASE IN (${quoteNames(tables)})`)
    return Number(row?.total)
  }
  const before = yield* countViolations()
  return function* () {
    if (dialect.name === 'postgres') yield* query('SET CONSTRAINTS ALL IMMEDIATE')
    if ((yield* countViolations()) > before)
      throw new InvalidArgumentError(
        `shard "${name}" refused the change of ${tables}: it violates a deferred foreign key`,
        { details: { shard: name } },
      )
  }
}

const rowsPerQuery = 100

export const isSameName = (one: string, other = ''): boolean =>
  one.toLowerCase() === other.toLowerCase()

export function changesReferredValue(
  { parent, parentColumns }: Reference,
  { table, verb, before, after }: Change,
): boolean {
  if (verb !== 'UPDATE' || !isSameName(parent, table)) return false
  return [...(before?.values ?? [])].some(
    ([name, value]) =>
      parentColumns.some((one) => isSameName(one, name)) && after?.values.get(name) !== value,
  )
}

/** Returns conditions that select the children of the parent rows that `ids` select. */
function referringConditions(
  { dialect: { name, quote } }: Shard,
  { child, parent, columns, parentColumns }: Reference,
  ids: readonly string[],
): string[] {
  // SQLite compares under the collation of the left side, and a foreign key under that of the parent.
  const joined = columns.map(
    (column, at) => `referred.${quote(parentColumns[at] ?? '')} = ${quote(child)}.${quote(column)}`,
  )
  const head =
    name === 'sqlite'
      ? `EXISTS (SELECT 1 FROM ${quote(parent)} AS referred WHERE ${joined.join(' AND ')} AND`
      : `(${columns.map(quote)}) IN (SELECT ${parentColumns.map(quote)} FROM ${quote(parent)} WHERE`
  const conditions: string[] = []
  for (let at = 0; at < ids.length; at += rowsPerQuery)
    conditions.push(`${head} (${ids.slice(at, at + rowsPerQuery).join(' OR ')}))`)
  return conditions
}

/** @throws {ConfigurationError} this role cannot see all rows of the table. The transaction stays usable. */
export function* hasMatch(
  shard: Shard,
  table: string,
  conditions: readonly string[],
): Steps<boolean> {
  const { dialect, name } = shard
  if (conditions.length === 0) return false
  const from = dialect.quote(table)
  if (dialect.name === 'postgres') {
    const relation = `${textLiteral(dialect, from)}::regclass`
    const hidden = yield* query(
      `SELECT 1 WHERE row_security_active(${relation}) OR NOT has_any_column_privilege(${relation}, 'SELECT')`,
    )
    if (hidden.length > 0) {
      throw new ConfigurationError(
        `copying the broadcast tables to "${name}" could cascade to ${table}, whose rows this role cannot all read; broadcast with a role that has SELECT on it and bypasses row-level security`,
      )
    }
  }
  for (const condition of conditions) {
    const { rows } = yield selectLatest(shard, `SELECT 1 FROM ${from} WHERE ${condition} LIMIT 1`)
    if (rows.length > 0) return true
  }
  return false
}

export const everyRow = '1 = 1'

/** Whether this foreign key leads from one of these rows to a table that is not copied, also by way of any row of another copy. */
export function* isReferenced(
  set: ShardSet,
  shard: Shard,
  references: readonly Reference[],
  first: Reference,
  ids: readonly string[],
): Steps<boolean> {
  const pending = new Map([[first, ids]])
  for (const [reference, parents] of pending) {
    const { child } = reference
    if (!(yield* hasMatch(shard, child, referringConditions(shard, reference, parents)))) continue
    if (!set.broadcast.some((copied) => isSameName(copied, child))) return true
    for (const next of references)
      if (isSameName(next.parent, child) && !pending.has(next)) pending.set(next, [everyRow])
  }
  return false
}
