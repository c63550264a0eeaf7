/**
 * The location of a database, as its server describes it: `server|table|name`. It is the same through every pooler, proxy and
 * host name, and differs in a copy. It changes with a failover, and on Postgres with a restart, so it is never stored.
 *
 * Reading it needs no privilege, takes no lock, and does not depend on a transaction's snapshot.
 */
import type { Dialect } from '../migrations/sql-schema.ts'

/**
 * @param table tells the schemas of a Postgres database apart, whatever the `search_path` is.
 * @returns an SQL expression.
 */
export function locationSql(dialect: Dialect, table?: string): string {
  if (dialect === 'sqlite')
    return "(SELECT '-|' || lower(file) || '|' FROM pragma_database_list WHERE name = 'main')"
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
