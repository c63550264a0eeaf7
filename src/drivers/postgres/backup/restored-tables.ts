/**
 * Hands the tables of Holdfast in a recovered server to a restore, one schema at a time.
 */
import type { Recovery, RestoredTables } from '../../../core/ports/data/backup-engine.ts'
import { type CopyConnection, skipCounters } from '../../shared/backup/restored-tables.ts'
import type { RecoveredServer } from './recovery.ts'

/** Any user can create a table with one of these names, and a superuser must not run its triggers. */
const role = 'holdfast_restore'
/** The source's settings may make the database read-only, and a prepared transaction keeps its locks for ever. */
const settings =
  '-c default_transaction_read_only=off -c standard_conforming_strings=on -c statement_timeout=0 -c lock_timeout=60s'

/** Each row is JSON: the schema and the owner as identifiers, and the tables. */
const ownersSql = `select json_build_array(quote_ident(n.nspname), quote_ident(pg_get_userbyid(c.relowner)), json_agg(c.relname))::text
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
  where c.relkind in ('r', 'p') and c.relname like 'holdfast!_%' escape '!' group by n.nspname, c.relowner`

/** @param only leaves the other databases as they are. */
export async function finishRestore(
  { finish }: Recovery,
  server: RecoveredServer,
  only?: string,
): Promise<void> {
  if (finish === undefined) return
  const databases = only
    ? [only]
    : await server.queryColumn(
        'select datname from pg_database where datallowconn and datconnlimit <> -2',
      )
  for (const database of databases) {
    const env = { PGDATABASE: database, PGCLIENTENCODING: 'UTF8' }
    const admin = server.with({ ...env, PGOPTIONS: `${settings} -c search_path=pg_catalog` })
    const user = server.with({ ...env, PGOPTIONS: settings, PGUSER: role })
    for (const row of await admin.queryColumn(ownersSql)) {
      const [schema, owner, tables]: [string, string, string[]] = JSON.parse(row)
      const connect = `connect on database "${database.replaceAll('"', '""')}"`
      await psql(admin, `create role ${role} login in role ${owner}; grant ${connect} to ${role}`)
      const query = (sql: string) =>
        psql(user, `set role ${owner}; set search_path = ${schema}`, sql)
      await finish(restoredTables(tables, query))
      await psql(admin, `revoke ${connect} from ${role}; drop role ${role}`)
    }
  }
}

const psql = (server: RecoveredServer, ...commands: string[]): Promise<string> =>
  server.runClient('psql', '-wXAtq', '-vON_ERROR_STOP=1', ...commands.flatMap((sql) => ['-c', sql]))

function restoredTables(
  tables: readonly string[],
  query: (sql: string) => Promise<string>,
): RestoredTables {
  const copy: CopyConnection = {
    has: async (table) => tables.includes(table),
    run: async (sql) => void (await query(sql)),
    column: async (sql) =>
      JSON.parse(await query(`select coalesce(json_agg(value), '[]') from (${sql}) found (value)`)),
  }
  return {
    ...copy,
    dialect: 'postgres',
    skipCounters: (skip) => skipCounters(copy, 'holdfast_record', skip),
  }
}
