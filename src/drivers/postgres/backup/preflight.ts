/**
 * Preflight checks for backups of Postgres. Anything that could not be restored exactly is refused with an error that names
 * it.
 */
import {
  CapabilityMissingError,
  ConfigurationError,
  InvalidArgumentError,
} from '../../../core/errors/errors.ts'

/** Runs a query for one text column, and returns its values. */
export type QueryColumn = (sql: string) => Promise<readonly string[]>

const relationsSql = `select format('%I.%I', n.nspname, c.relname) as name
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
  where n.nspname !~ '^pg_' and n.nspname <> 'information_schema'`

const formatNames = (names: readonly string[]): string =>
  names.slice(0, 20).join(', ') + (names.length > 20 ? ` and ${names.length - 20} more` : '')

const unmetRequirementsSql = `select need from (values
  (current_setting('server_version_num')::int >= 130000, 'Postgres 13 or later'),
  (not pg_is_in_recovery(), 'the primary, not a standby'),
  (current_setting('wal_level') <> 'minimal', 'wal_level = replica or logical'),
  ((select rolsuper or rolreplication from pg_roles where rolname = current_user),
    format('ALTER ROLE %I REPLICATION', current_user)),
  (has_function_privilege('pg_read_binary_file(text, bigint, bigint, boolean)', 'execute'),
    format('GRANT EXECUTE ON FUNCTION pg_read_binary_file(text, bigint, bigint, boolean) TO %I', current_user))
) needs (is_met, need) where not is_met`

export async function requireServer(queryColumn: QueryColumn): Promise<void> {
  const needs = await queryColumn(unmetRequirementsSql)
  if (needs.length > 0) throw new ConfigurationError(`a backup needs ${needs.join('; ')}`)
}

/** A replay would write into the tablespace folders, which on the same machine belong to the running server. */
export async function refuseTablespaces(queryColumn: QueryColumn): Promise<void> {
  const names = await queryColumn(`select spcname::text from pg_tablespace where spcname !~ '^pg_'`)
  if (names.length === 0) return
  throw new CapabilityMissingError(
    `tablespaces cannot be backed up: ${formatNames(names)}; expected all data in the data folder`,
  )
}

/** A sequence that belongs to a table is covered by the name of that table. */
export const listUnlogged = (queryColumn: QueryColumn): Promise<readonly string[]> =>
  queryColumn(`${relationsSql} and c.relpersistence = 'u' and (c.relkind = 'r' or
    c.relkind = 'S' and not exists (select from pg_depend where objid = c.oid and deptype in ('a', 'i'))) order by 1`)

export async function requireEmpty(target: QueryColumn): Promise<void> {
  const names = await target(`${relationsSql} and c.relkind <> 'i'
    and not exists (select from pg_depend where objid = c.oid and deptype = 'e')`)
  if (names.length === 0) return
  throw new InvalidArgumentError(`into has ${formatNames(names)}; expected an empty database`)
}

const databaseSettings = `select unnest(array[
    'encoding ' || pg_encoding_to_char(encoding), 'collation ' || datcollate, 'ctype ' || datctype,
    'locale ' || coalesce(to_json(d) ->> 'datlocale', to_json(d) ->> 'daticulocale', 'of libc')
  ] || (select setconfig from pg_db_role_setting where setdatabase = d.oid and setrole = 0))
  from pg_database d where datname = current_database()`

/** Refuses what `pg_dump` cannot copy into another database. */
export async function requirePortable(source: QueryColumn, target: QueryColumn): Promise<void> {
  const refuse = (what: string, names: readonly string[]): void => {
    if (names.length === 0) return
    throw new CapabilityMissingError(
      `${what}: ${formatNames(names)}; a restore into a folder keeps them`,
    )
  }
  refuse(
    'prepared transactions cannot move to another database',
    await source('select gid from pg_prepared_xacts where database = current_database()'),
  )
  const settings = await target(databaseSettings)
  refuse(
    'into lacks settings of the database',
    (await source(databaseSettings)).filter((setting) => !settings.includes(setting)),
  )
  // Topics are ordered by transaction id, so on another server old entries would appear to be in the future.
  const tables =
    await source(`${relationsSql} and c.relkind = 'r' and exists (select from pg_attribute
    where attrelid = c.oid and attnum > 0 and atttypid = any ('{xid,xid8,pg_lsn,pg_snapshot}'::regtype[]))`)
  const used: string[] = []
  for (const table of tables) {
    if ((await source(`select 'row' from ${table} limit 1`)).length > 0) used.push(table)
  }
  refuse(
    'transaction ids and log positions mean nothing on another server, and are stored in',
    used,
  )
}
