/**
 * The mover on SQLite. It drops the triggers of the sharded tables and creates them again in the same transaction, so no
 * other statement runs without them. Triggers that maintain a virtual table, such as a full-text index, stay.
 */

import type { Database } from '../../../../core/ports/transaction.ts'
import { runSync, type SyncSqlite } from '../../../../core/runtime/sqlite/sqlite.ts'
import { sqlCode } from '../../../../core/runtime/text/sql-lexer.ts'
import type { Catalog, Tables } from '../../database/catalog.ts'
import { quoteNames } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { groupBy } from '../../sql/list.ts'
import {
  type Engine,
  type EngineSchema,
  type ForeignKey,
  isAboutKeyOnly,
  triggerTraits,
} from './engine.ts'

/** SQLite ignores the case of names, and keeps the text of a definition as it was written. */
const normalizeSql = (text: unknown): string =>
  String(text)
    .toLowerCase()
    .replace(/["`[\]]/g, '')
    .replace(/\s+/g, ' ')
    .replace(/ ?([^\w ]) ?/g, '$1')

function extractChecks(definition: string): string[] {
  const text = sqlCode(definition, 'sqlite', 'string', 'name')
  const code = sqlCode(definition, 'sqlite')
  return [...code.matchAll(/\bcheck\s*\(/gi)].map(({ index, 0: opening }) => {
    let end = index + opening.length
    for (let depth = 1; depth > 0 && end < text.length; end++) {
      if (code[end] === '(') depth += 1
      if (code[end] === ')') depth -= 1
    }
    return normalizeSql(text.slice(index, end))
  })
}

function* readPrimaryKey(shard: Shard, table: string): Steps<string[]> {
  const { rows } = yield shard.sql(
    'SELECT name FROM pragma_table_info(?) WHERE pk > 0 ORDER BY pk',
    table,
  )
  return rows.map(({ name }) => String(name))
}

function* readForeignKeys(shard: Shard, tables: Tables): Steps<ForeignKey[]> {
  const names = quoteNames(tables.keys())
  const rows =
    yield* query(`SELECT m.name AS child, f.id, f."table" AS parent, f."from" AS own, f."to" AS referred
    FROM sqlite_master m, pragma_foreign_key_list(m.name) f WHERE m.type = 'table'
      AND (m.name COLLATE NOCASE IN (${names}) OR f."table" COLLATE NOCASE IN (${names})) ORDER BY f.seq`)
  const quoteTable = (name: unknown): string =>
    shard.dialect.quote(
      [...tables.keys()].find((table) => normalizeSql(table) === normalizeSql(name)) ??
        String(name),
    )
  const keys: ForeignKey[] = []
  for (const parts of groupBy(rows, ({ child, id }) => `${child}.${id}`)) {
    const { child, parent, referred } = parts[0] ?? {}
    const parentColumns = referred
      ? parts.map((part) => String(part.referred))
      : yield* readPrimaryKey(shard, String(parent))
    const columns = parts.map(({ own }) => String(own))
    keys.push({ child: quoteTable(child), parent: quoteTable(parent), columns, parentColumns })
  }
  return keys
}

function* readTraits(shard: Shard, table: string, catalog: Catalog): Steps<string[]> {
  const required = yield* query(`SELECT name FROM pragma_table_xinfo('${table}') WHERE "notnull"`)
  const traits = required.map(({ name }) => `${table}.${name} NOT NULL`)
  const filled = yield* query(
    `SELECT name FROM pragma_table_xinfo('${table}') WHERE upper(dflt_value) <> 'NULL'`,
  )
  traits.push(...filled.map(({ name }) => `${table}.${name} DEFAULT`))
  const triggers = (yield* readTriggers([table])).map(({ sql }) => {
    const [, when = 'before', verb] =
      /\b(?:(before|after) )?(insert|update|delete) o[nf]\b/.exec(normalizeSql(sql)) ?? []
    return { name: table, time: `${when} ${verb}`.toUpperCase() }
  })
  traits.push(...triggerTraits(triggers))
  const indexes =
    yield* query(`SELECT (SELECT sql FROM sqlite_master WHERE name = i.name) AS definition,
      (SELECT group_concat(name) FROM pragma_index_info(i.name)) AS columns FROM pragma_index_list('${table}') i WHERE "unique"`)
  for (const { definition, columns } of indexes)
    traits.push(
      `${table} UNIQUE ${normalizeSql(definition ?? `(${columns})`).replace(/^[^(]*/, '')}`,
    )
  // No pragma shows the collation of a column.
  for (const { name } of catalog.get(table) ?? []) {
    const rows = yield* query(`SELECT ${shard.dialect.quote(name)} AS value FROM "${table}" WHERE 0
      UNION VALUES ('a'), ('A'), ('b'), ('b '), ('b  ')`)
    if (rows.length < 5)
      traits.push(`${table}.${name} COLLATE ${rows.length === 4 ? 'NOCASE' : 'RTRIM'}`)
  }
  return traits
}

/** Reads the triggers of these tables in creation order, which decides the order in which they fire. */
function* readTriggers(tables: Iterable<string>) {
  const all =
    yield* query(`SELECT type, name, sql FROM sqlite_master WHERE sql LIKE 'CREATE VIRTUAL%'
    OR type = 'trigger' AND tbl_name COLLATE NOCASE IN (${quoteNames(tables)}) ORDER BY rowid`)
  const virtual = all.filter(({ type }) => type === 'table').map(({ name }) => normalizeSql(name))
  return all
    .filter(({ type }) => type === 'trigger')
    .map(({ name, sql }) => ({
      name: String(name),
      sql: String(sql),
      stays: [...normalizeSql(sql).matchAll(/\b(?:into|update|delete from) (\w+)/g)].some(
        ([, table = '']) => virtual.includes(table),
      ),
    }))
}

function* readSchema(shard: Shard, tables: Tables, catalog: Catalog): Steps<EngineSchema> {
  const foreignKeys = yield* readForeignKeys(shard, tables)
  const traits = foreignKeys.map(
    (key) => `${key.child} FOREIGN KEY (${key.columns}) REFERENCES ${key.parent}`,
  )
  const primaryKeys = new Map<string, string[]>()
  const obstacles: string[] = []
  for (const table of tables.keys()) {
    const [row] = yield* query(
      `SELECT sql FROM sqlite_master WHERE name = '${table}' COLLATE NOCASE AND type = 'table'`,
    )
    if (!/^create table/i.test(String(row?.sql)))
      obstacles.push(`${table} is a view or a virtual table; expected a table`)
    const key = yield* readPrimaryKey(shard, table)
    if (key.length > 0) primaryKeys.set(table, key)
    const checks = extractChecks(String(row?.sql)).filter(
      (check) => !isAboutKeyOnly(check, table, tables, catalog),
    )
    traits.push(`${table} PRIMARY KEY (${key})`, ...checks.map((check) => `${table} ${check}`))
    traits.push(...(yield* readTraits(shard, table, catalog)))
  }
  const firesTriggers = (yield* readTriggers(tables.keys())).some(({ stays }) => stays)
  return { foreignKeys, primaryKeys, traits, obstacles, firesTriggers, sequences: [] }
}

export const sqliteEngine: Engine = {
  readSchema: (shard, tables, catalog) => shard.read(readSchema(shard, tables, catalog)),
  reading: (steps) => steps,
  *writing(shard, { order }, work) {
    const triggers = (yield* readTriggers(order)).filter(({ stays }) => !stays)
    for (const { name } of triggers) yield* query(`DROP TRIGGER ${shard.dialect.quote(name)}`)
    const [setting] = yield* query('SELECT foreign_keys AS enforced FROM pragma_foreign_keys')
    const isEnforced = Number(setting?.enforced) === 1
    if (isEnforced) yield* query('PRAGMA defer_foreign_keys = ON')
    const result = yield* work(isEnforced)
    for (const { sql } of triggers) yield* query(sql)
    return result
  },
}

/**
 * Foreign keys can be switched only outside a transaction. The driver runs a whole transaction before it returns its
 * promise, so no other statement meets the connection in between. Under a database that starts later they stay enforced.
 */
export function withoutForeignKeys(
  database: Database<unknown>,
  connection: unknown,
): Database<unknown> {
  const run = (text: string) => runSync(connection as SyncSqlite, { text, values: [] }).rows
  return {
    ...database,
    session: () => database.session(),
    transaction(work, options) {
      const [setting] = run('SELECT foreign_keys AS enforced FROM pragma_foreign_keys')
      run('PRAGMA foreign_keys = 0')
      try {
        return database.transaction(work, options)
      } finally {
        run(`PRAGMA foreign_keys = ${Number(setting?.enforced)}`)
      }
    },
  }
}
