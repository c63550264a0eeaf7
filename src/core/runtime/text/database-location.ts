/**
 * The location of a database, as its server describes it: `server|table|name`. It is the same through every pooler, proxy and
 * host name, and differs in a copy. It changes with a failover, and on Postgres with a restart, so it is never stored.
 *
 * Reading it needs no privilege, takes no lock, and does not depend on a transaction's snapshot.
 */
import { ConfigurationError } from '../../errors/errors.ts'
import type { Dialect } from '../migrations/sql-schema.ts'

/** Copies of the SQLite library that differ in this are different copies. Two copies of one build cannot be told apart. */
export const sqliteBuildSql =
  "sqlite_source_id() || ' ' || (SELECT length(group_concat(compile_options)) FROM pragma_compile_options)"

/** POSIX locks belong to the process, so only one copy can keep track of them: https://sqlite.org/howtocorrupt.html. */
export const secondLibraryError = (file: string): ConfigurationError =>
  new ConfigurationError(
    `two SQLite libraries in this process use ${file}, which can corrupt it, because they do not see each other's locks; pass your connection or ORM as "database: sqlite(connection)" or "database: ormDatabase(orm)", and give sqlite(path) another file`,
  )

/**
 * @param table tells the schemas of a Postgres database apart, whatever the `search_path` is.
 * @returns an SQL expression.
 */
export function locationSql(dialect: Dialect, table?: string): string {
  if (dialect === 'sqlite') {
    // The library takes the place of the server, except on Windows, where several can share a file.
    const server = `CASE WHEN file LIKE '/%' THEN ${sqliteBuildSql} ELSE '-' END`
    return `(SELECT ${server} || '|' || lower(file) || '|' FROM pragma_database_list WHERE name = 'main')`
  }
  if (dialect === 'mysql') {
    const server = "concat_ws(' ', @@hostname, @@port, @@global.server_id, @@datadir)"
    return `convert(concat_ws('|', ${server}, '-', lower(database())) using utf8mb4)`
  }
  const server = "CAST(date_part('epoch', pg_postmaster_start_time()) * 1000000 AS bigint)"
  const oid = table === undefined ? "'-'" : `CAST(to_regclass('${table}') AS oid)`
  return `concat(${server}, '|', ${oid}, '|', current_database())`
}

/** The part of a location that replicas share. */
export const withoutServer = (location: string): string => location.slice(location.indexOf('|'))

/** The name of the database, which is empty on SQLite. */
export const databaseNameOf = (location: string): string =>
  location.slice(location.lastIndexOf('|') + 1)

/**
 * Conditions that hold if writes to this database may be made on another server: it is a replica, or one of several primaries.
 * A replica that replays statements also evaluates them with its own location.
 */
export const sharesWritesSql: Readonly<Record<Dialect, string>> = {
  postgres: 'pg_is_in_recovery()',
  mysql: `(concat(@@read_only) NOT IN ('0', 'OFF') OR @@innodb_read_only OR @@auto_increment_increment > 1
    OR (@@log_bin AND @@binlog_format = 'STATEMENT'))`,
  sqlite: '1 = 0',
}
