/**
 * The id of a sharded row: the columns of its primary key that are not part of the shard key, as SQL literals. In a table without
 * a primary key the id is empty, and stands for all rows of the shard key.
 */

import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import type { Tables } from '../database/catalog.ts'
import type { Dialect } from '../database/dialects.ts'
import { type Field, quoteNames, tupleSql } from '../database/literals.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'

/** By table. A table that does not exist is missing. */
export type IdColumns = ReadonlyMap<string, readonly Field[]>

/** Each selects at least one row of each table, with `name` only for the columns of its primary key. */
const primaryKeysSql: Readonly<Record<SqlDialect, (names: string) => string>> = {
  postgres: (names) => `SELECT target, attname AS name, format_type(atttypid, atttypmod) AS type
    FROM unnest(ARRAY[${names}]) target JOIN pg_class c ON c.oid = to_regclass(quote_ident(target))
    LEFT JOIN pg_index ON indrelid = c.oid AND indisprimary
    LEFT JOIN pg_attribute ON attrelid = c.oid AND attnum = ANY (indkey[0:indnkeyatts - 1])`,
  mysql: (
    names,
  ) => `SELECT table_name AS target, IF(column_key = 'PRI', column_name, NULL) AS name, column_type AS type
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name IN (${names})
      AND (column_key = 'PRI' OR ordinal_position = 1)`,
  sqlite: (
    names,
  ) => `SELECT m.name AS target, c.name, c.type FROM sqlite_master m LEFT JOIN pragma_table_info(m.name) c ON c.pk > 0
    WHERE m.type = 'table' AND m.name COLLATE NOCASE IN (${names})`,
}

export function* readIdColumns({ dialect }: Shard, tables: Tables): Steps<IdColumns> {
  const rows = yield* query(primaryKeysSql[dialect.name](quoteNames(tables.keys())))
  const byLowerCase = new Map([...tables.keys()].map((table) => [table.toLowerCase(), table]))
  const ids = new Map<string, Field[]>()
  for (const row of rows) {
    const target = textOf(row.target)
    const table = tables.has(target) ? target : (byLowerCase.get(target.toLowerCase()) ?? target)
    const fields = ids.get(table) ?? []
    ids.set(table, fields)
    if (row.name === null || tables.get(table)?.includes(textOf(row.name))) continue
    fields.push({ name: textOf(row.name), type: textOf(row.type).toLowerCase() })
    fields.sort((one, other) => (one.name < other.name ? -1 : 1))
  }
  return ids
}

/** An expression for the id. @param row such as `NEW`. */
export function idSql(dialect: Dialect, fields: readonly Field[], row?: string): string {
  // A UNION of MySQL refuses to mix the connection's character set with that of the other ids.
  if (fields.length === 0) return dialect.name === 'mysql' ? "CONVERT('' USING ascii)" : "''"
  const quote = (name: string): string => `${row ? `${row}.` : ''}${dialect.quote(name)}`
  if (dialect.name !== 'mysql') return tupleSql({ ...dialect, quote }, fields)
  // The text of a TIMESTAMP depends on the writer's time zone. The zero date has no number, so its id is NULL.
  const parts = fields.map((field) =>
    field.type.startsWith('timestamp')
      ? `CONCAT('FROM_UNIXTIME(', NULLIF(UNIX_TIMESTAMP(${quote(field.name)}), 0), ')')`
      : tupleSql({ ...dialect, quote }, [field]),
  )
  return `CONVERT(CONCAT(${parts.join(", ',', ")}) USING ascii)`
}

const literals: Readonly<Record<SqlDialect, RegExp>> = {
  postgres: /E'(?:[^'\\]|''|\\\\)*'|'(?:[^'\\]|'')*'/g,
  mysql: /(?:_utf8mb4 )?x'[\dA-F]*'|'[\d:. -]+'|FROM_UNIXTIME\([\d.]+\)|-?[\d.]+(?:e[+-]?\d+)?/g,
  sqlite: /'(?:[^']|'')*'|X'[\dA-F]*'|-?[\d.]+(?:e[+-]?\d+)?/g,
}

/**
 * Returns the literal of each column, or `undefined` if the id has anything else, such as NULL. The mover may have more privileges
 * than the writers of the log, so it runs no other text from there.
 */
export function parseId({ name }: Dialect, id: string, columns: number): string[] | undefined {
  const parts = [...(id.match(literals[name]) ?? [])]
  return parts.length === columns && parts.join() === id ? parts : undefined
}
