/**
 * Checks that a server is still the primary. A former primary keeps its slot and accepts the heartbeat, so its log
 * would otherwise seem to cover times at which the commits went to another server.
 *
 * No single check finds every former primary, so the backup combines three. `followPrimary` picks the newest primary among the
 * hosts of a URL. `requireWritable` refuses a server that has become a standby, or is fenced: made read-only with
 * `default_transaction_read_only`. `requireStandbys` refuses one whose synchronous standbys have left. An unfenced former
 * primary with only asynchronous standbys passes the last two.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { PgPool, PostgresConnection } from '../client.ts'
import { sqlStateOf } from '../server/errors.ts'
import { unwrapPool } from '../server/url-pool.ts'

const readOnlyState = '25006'

/**
 * Raises the error of a read-only server, after which the driver reconnects, and so follows a proxy or a DNS name.
 *
 * The session's own value of `default_transaction_read_only` is not enough to find a fence:
 *
 * - A session does not see an ALTER DATABASE that ran after it connected. So `pg_db_role_setting` is read first, and the
 *   session's value is the fallback.
 * - A value that was set for the role, by the client or in the session is not a fence, and overrides that of the database. It
 *   also hides the value of ALTER SYSTEM. In that case the `select` finds no row, and the fence is read from
 *   `postgresql.auto.conf`, where ALTER SYSTEM stores it.
 */
const requireWritableSql = `do $$ declare fence text; begin
  if pg_is_in_recovery() then
    raise sqlstate '${readOnlyState}' using message = 'the server is a standby';
  end if;
  select coalesce((select split_part(entry, '=', 2) from pg_db_role_setting, unnest(setconfig) entry
      where setrole = 0 and setdatabase in (0, (select oid from pg_database where datname = current_database()))
        and starts_with(entry, name || '=') order by setdatabase desc limit 1), setting)
    into fence from pg_settings
    where name = 'default_transaction_read_only' and source not in ('user', 'database user', 'client', 'session');
  if fence is null then
    fence := substring(encode(pg_read_binary_file('postgresql.auto.conf', 0, 1000000, true), 'escape')
      from '(?n)^default_transaction_read_only = ''([a-zA-Z0-9]+)''');
  end if;
  if fence::boolean then
    raise sqlstate '${readOnlyState}' using message = 'the server is fenced by default_transaction_read_only';
  end if;
end $$`

/**
 * The end of the log, and how many standbys must confirm a commit: 2 for `ANY 2 (a, b, c)`, and 1 for a plain list of names. It
 * has no row if commits wait for no standby.
 */
const quorumSql = `select pg_current_wal_flush_lsn()::text as position,
    coalesce(substring(names from '(?i)^ *(?:any|first)? *([0-9]+) *[(]'), '1')::int as needed
  from current_setting('synchronous_standby_names') names
  where names <> '' and current_setting('synchronous_commit') not in ('off', 'local')`

/**
 * Counts the synchronous standbys that have written the log up to `$1`. For a role without `pg_read_all_stats`, `state` and the
 * positions are null. Then it counts the connected standbys whose names occur in the setting, or all of them for `*`.
 */
const confirmingSql = `select count(*)::int as count
  from pg_stat_replication, lower(current_setting('synchronous_standby_names')) names
  where case when state is not null then sync_priority > 0 and write_lsn >= $1::pg_lsn
    else application_name <> 'pg_basebackup' and (strpos(names, '*') > 0 or strpos(names, lower(application_name)) > 0) end`

const confirmWithinMs = 5_000

/** @throws {UnavailableError} with `details.isFormerPrimary`, if the server is a standby or fenced. */
export async function requireWritable(connection: PostgresConnection): Promise<void> {
  await connection.queryUnprepared(requireWritableSql).catch((error: Error) => {
    if (sqlStateOf(error) !== readOnlyState) throw error
    throw new UnavailableError(
      `${errorMessage(error.cause)}, so its log may lack the latest commits; ` +
        'give from the primary, a URL with all hosts, or the result of replication()',
      { cause: error.cause, details: { isFormerPrimary: true } },
    )
  })
}

/**
 * With a URL of several hosts, this closes the connections to any server but the newest primary.
 * @throws {UnavailableError} none of the hosts is the primary.
 */
export async function followPrimary(pool: PgPool): Promise<void> {
  const { options } = (await unwrapPool(pool)) as {
    readonly options?: { readonly Client?: { primaryUrl?(): Promise<string> } }
  }
  await options?.Client?.primaryUrl?.()
}

interface PoolAddress {
  readonly Client?: { readonly addresses?: readonly string[] }
  readonly connectionString?: string
  readonly host?: string
  readonly port?: number
}

/** The hosts and ports that the pool was given. It is empty if they come from the environment. */
export async function listAddresses(pool: PgPool): Promise<readonly string[]> {
  const { options = {} } = (await unwrapPool(pool)) as { readonly options?: PoolAddress }
  const { Client, connectionString = '' } = options
  if (Client?.addresses) return Client.addresses
  const url = URL.canParse(connectionString) ? new URL(connectionString) : undefined
  const [host, port] = url ? [url.hostname, url.port] : [options.host, options.port]
  return host ? [`${host.replace(/^\[(.*)\]$/, '$1')}:${port || 5432}`] : []
}

/**
 * Waits until enough synchronous standbys confirm the log as it is now. After a failover they follow the new primary, which is
 * the only sign of a deposed primary that nothing has fenced yet.
 * @throws {UnavailableError} too few confirm within `confirmWithinMs`.
 */
export async function requireStandbys(
  { clock, timers }: Runtime,
  { query }: PostgresConnection,
): Promise<void> {
  const [quorum] = await query<{ position: string; needed: number }>(quorumSql)
  if (quorum === undefined) return
  const endMs = clock.monotonicMs() + confirmWithinMs
  for (let delayMs = 2; ; delayMs = Math.min(2 * delayMs, 250)) {
    const [{ count = 0 } = {}] = await query<{ count?: number }>(confirmingSql, [quorum.position])
    if (count >= quorum.needed) return
    if (clock.monotonicMs() >= endMs) {
      throw new UnavailableError(
        `the server may have been deposed: ${count} of the ${quorum.needed} synchronous standbys that it needs confirm its log`,
      )
    }
    await sleep(timers, delayMs)
  }
}
