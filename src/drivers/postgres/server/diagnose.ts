/**
 * Everything that `holdfast doctor` reports about a Postgres: the preflight's findings, the pooler, and the privileges.
 */
import type { ExamineContext, ServerFinding } from '../../../core/ports/data/server-findings.ts'
import { sqlTarget } from '../../../core/runtime/migrations/sql-target.ts'
import type { PostgresConnection } from '../client.ts'
import { openListenConnection } from '../connection/listen-connection.ts'
import { canReceiveNotifications } from '../connection/subscriber.ts'
import { postgresDatabase } from '../database.ts'
import { arrivalsFindings } from '../queue/arrivals-index.ts'
import { toConnectError } from './errors.ts'
import { finding, readServerFacts, serverFindings } from './preflight.ts'
import { arrivalsMigration, postgresStoreSchema } from './schema.ts'

export async function diagnoseServer(
  connection: PostgresConnection,
  context: ExamineContext,
  schema: string | undefined,
): Promise<ServerFinding[]> {
  const facts = await readServerFacts(connection)
  const findings = serverFindings(facts, schema)
  if (facts.is_replica) return findings
  const [prepared] = await connection.queryUnprepared<{ slots: string }>(
    "select current_setting('max_prepared_transactions') as slots",
  )
  const slots = prepared?.slots === '0' ? '0 (no two-phase commit)' : String(prepared?.slots)
  return [
    ...findings,
    await poolerFinding(connection, context, facts.isDirect),
    finding('max_prepared_transactions', slots, false),
    ...(await privilegeFindings(connection, context, schema)),
    await exposureFinding(connection, schema),
  ]
}

/** Supabase's API acts as `anon` or `authenticated`. */
const exposureQuery = `with grantee (name, id) as (
    select 'public', 0::oid union all select rolname::text, oid from pg_roles where rolname in ('anon', 'authenticated'))
  select string_agg(replace(name, 'public', 'PUBLIC'), ', ' order by name) as roles from grantee g
  where exists (select from pg_class c join pg_namespace n on n.oid = relnamespace
      where starts_with(relname, 'holdfast_') and coalesce(nspname = $1::text, pg_table_is_visible(c.oid))
        and relkind in ('r', 'p', 'v') and has_schema_privilege(g.name, n.oid, 'USAGE')
        and (not relrowsecurity or exists (select from pg_policy where polrelid = c.oid and polroles && array[0::oid, g.id]))
        and (has_any_column_privilege(g.name, c.oid, 'SELECT, INSERT, UPDATE') or has_table_privilege(g.name, c.oid, 'DELETE')))`

async function exposureFinding(
  connection: PostgresConnection,
  schema: string | undefined,
): Promise<ServerFinding> {
  const [row] = await connection.query<{ roles: string | null }>(exposureQuery, [schema ?? null])
  if (!row?.roles) return finding('public access', 'none', false)
  return finding('public access', `granted to ${row.roles}`, [
    'warning',
    "these roles can read or change Holdfast's tables, on Supabase with the project's public key",
    'run "npx holdfast migrate URL" as the owner, and revoke what remains',
  ])
}

async function poolerFinding(
  connection: PostgresConnection,
  { runtime }: ExamineContext,
  isDirect: boolean,
): Promise<ServerFinding> {
  if (isDirect) return finding('pooler', 'none', false)
  const events = { onLost() {}, onNotification() {} }
  const listenConnection = await openListenConnection(
    connection.sessions,
    runtime.timers,
    events,
  ).catch((cause: unknown) => Promise.reject(toConnectError(cause)))
  const isDelivered = await canReceiveNotifications(
    listenConnection,
    connection.queryUnprepared,
  ).finally(listenConnection.close)
  return isDelivered
    ? finding('pooler', 'one that notifications pass', false)
    : finding('pooler', 'in transaction mode', [
        'warning',
        "idle consumers and waiters poll, `locks: 'advisory'` is refused, heartbeats wait while the pooler has no free connection, and a two-phase commit can deadlock",
        'give postgres() the option `direct`, with a URL that bypasses the pooler',
      ])
}

/** The first condition is in a CASE because the second fails for a relation of another kind. */
const privilegesQuery = `select current_user::text as role,
  (select string_agg(relname, ', ' order by relname) from pg_class
    where starts_with(relname, 'holdfast_') and pg_table_is_visible(oid) and case
      when relkind <> 'r' then false
      when relname in ('holdfast_format', 'holdfast_migration') then not has_table_privilege(oid, 'SELECT')
      else not (has_table_privilege(oid, 'SELECT') and has_table_privilege(oid, 'INSERT')
        and has_table_privilege(oid, 'UPDATE') and has_table_privilege(oid, 'DELETE')) end) as denied,
  (select has_schema_privilege(oid, 'USAGE') from pg_namespace where nspname = $1::text) as may_use,
  coalesce((select has_schema_privilege(oid, 'CREATE') from pg_namespace
      where nspname = coalesce($1::text, current_schema())),
    $1::text is not null and has_database_privilege(current_database(), 'CREATE')) as may_create,
  (select string_agg(nspname, ' or ' order by nspname) from pg_class c join pg_namespace n on n.oid = relnamespace
    where relname = 'holdfast_format' and to_regclass('holdfast_format') is null) as elsewhere`

interface Privileges {
  readonly role: string
  readonly denied: string | null
  readonly may_use: boolean | null
  readonly may_create: boolean
  /** The schemas that have tables of Holdfast, if the `search_path` finds none. */
  readonly elsewhere: string | null
}

async function privilegeFindings(
  connection: PostgresConnection,
  context: ExamineContext,
  schema: string | undefined,
): Promise<ServerFinding[]> {
  const [row] = await connection.query<Privileges>(privilegesQuery, [schema ?? null])
  const { role, denied, may_use, may_create, elsewhere } = row as Privileges
  const option = schema === undefined ? '' : ` --schema ${schema}`
  // Migrating without the option would create a second, empty set of tables.
  const caution =
    schema === undefined && elsewhere !== null
      ? `if the service uses the tables in ${elsewhere}, add --schema to this command; otherwise `
      : ''
  const change = `${caution}run "npx holdfast migrate URL${option} --grant ${role}" as the owner`
  const missing = may_use === false ? `schema ${schema}` : denied
  if (missing !== null) {
    const breaks = 'the features that use them fail'
    return [finding('privileges', `missing on ${missing}`, ['error', breaks, change])]
  }
  const database = postgresDatabase(connection, context.runtime.timers, schema)
  const pending = await sqlTarget(context, database, postgresStoreSchema).pending()
  const isBlocked = pending.length > 0 && !may_create
  return [
    finding('privileges', may_create ? 'data and DDL' : 'data only', false),
    finding(
      'migrations',
      pending.length === 0 ? 'up to date' : `pending: ${pending.join(', ')}`,
      isBlocked && ['error', 'this role cannot apply them', change],
    ),
    ...(pending.includes(arrivalsMigration.name) ? [] : await arrivalsFindings(connection, schema)),
  ]
}
