/**
 * The status of a Postgres server, and the names under which replication keeps its state there. They are a format:
 * the setting `holdfast.term`, the table `holdfast_replication`, and the `application_name` of standbys.
 */
import { ConfigurationError } from '../../../../core/errors/errors.ts'
import type { RunQuery } from '../../../../core/sql/sql-server/reserved-connection.ts'
import type { ServerGroup, ServerStatus } from '../server.ts'

export interface MemberSettings extends Pick<ServerGroup, 'names' | 'confirmedBy' | 'ttlMs'> {
  readonly name: string
  readonly address: string | undefined
}

/** The name includes the term, so that a standby never confirms to the primary of another term. */
export const standbyName = (
  following: ServerStatus['following'],
  term: number,
  name: string,
): string => `holdfast_${following}_${term}_${name}`

export function synchronousNames(
  { names, name, confirmedBy }: MemberSettings,
  term: number,
): string {
  const others = names.filter((other) => other !== name)
  const quoted = others.map((other) => `"${standbyName('confirming', term, other)}"`)
  return confirmedBy === 0 ? '' : `ANY ${confirmedBy} (${quoted.join(', ')})`
}

/** What the size of a quorum depends on, and so all processes must agree on. */
export const encodeDefinition = ({ names, confirmedBy }: MemberSettings): string =>
  `${names.join(' ')}, confirmed by ${confirmedBy}`

/** Reads the file, because a coordinator may have crashed before the server reloaded it. */
export const promisedTerm = `coalesce((SELECT setting FROM pg_file_settings
  WHERE name = 'holdfast.term' ORDER BY seqno DESC LIMIT 1), '0')`

/** The functions behind `pg_stat_replication`: to plan that view costs more than a commit. */
export const confirmedPositions = `ARRAY(SELECT (max(flush_lsn) - '0/0')::text
  FROM pg_stat_get_wal_senders() sender, pg_stat_get_activity(sender.pid)
  WHERE flush_lsn IS NOT NULL
    AND starts_with(application_name, concat('holdfast_confirming_', current_setting('holdfast.term', true), '_'))
  GROUP BY application_name)`

const statusQuery = `SELECT pg_is_in_recovery() AS standby, ${promisedTerm} AS promised,
  (SELECT system_identifier::text FROM pg_control_system()) AS system,
  host(inet_server_addr()) || ':' || inet_server_port() AS address,
  (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END - '0/0')::text AS position,
  current_setting('default_transaction_read_only')::boolean AS fenced,
  current_setting('synchronous_standby_names') AS synchronous,
  substring(current_setting('primary_conninfo') FROM 'application_name=(holdfast_[^ ]+)') AS following,
  cardinality(${confirmedPositions}) AS confirming,
  ARRAY(SELECT application_name FROM pg_stat_get_wal_senders() sender, pg_stat_get_activity(sender.pid)
    WHERE sender.state = 'streaming') AS streaming,
  ARRAY(SELECT slot_name::text FROM pg_get_replication_slots() WHERE slot_type = 'logical' AND NOT temporary) AS slots,
  to_regclass('holdfast_replication') IS NOT NULL AS adopted`

export async function readStatus(query: RunQuery, settings: MemberSettings): Promise<ServerStatus> {
  const { name } = settings
  const [row = {}] = await query(statusQuery)
  const [last] = row.adopted
    ? await query('SELECT * FROM holdfast_replication ORDER BY term DESC LIMIT 1')
    : []
  if (last !== undefined && last.definition !== encodeDefinition(settings)) {
    throw new ConfigurationError(
      `server "${name}" has the definition '${last.definition}' in holdfast_replication; expected '${encodeDefinition(settings)}'`,
    )
  }
  const address = settings.address ?? row.address
  if (typeof address !== 'string') {
    throw new ConfigurationError(`server "${name}" is on a Unix socket; expected it in addresses`)
  }
  const promised = Number(row.promised)
  const logTerm = Number(last?.term ?? 0)
  const isAsElected = row.synchronous === synchronousNames(settings, logTerm) && promised >= logTerm
  const states = ['joining', 'confirming'] as const
  const roleUnlessStandby = row.fenced ? 'fenced' : 'primary'
  return {
    name,
    address,
    system: String(row.system),
    promisedTerm: promised,
    logTerm,
    logPrimary: last && String(last.server),
    position: BigInt(String(row.position)),
    role: row.standby ? 'standby' : roleUnlessStandby,
    isAsElected,
    following:
      states.find((state) => row.following === standbyName(state, promised, name)) ?? 'nobody',
    confirming: Number(row.confirming),
    streamsTo: settings.names.filter((other) =>
      states.some((state) =>
        (row.streaming as string[]).includes(standbyName(state, promised, other)),
      ),
    ),
    logicalSlots: row.slots as string[],
  }
}

const setupQuery = `SELECT CASE
  WHEN current_setting('is_superuser') = 'off' THEN 'a pool of a superuser'
  WHEN current_setting('server_version_num')::integer < 140000 THEN 'Postgres 14 or later'
  WHEN current_setting('primary_slot_name') <> '' THEN 'no primary_slot_name, because a new primary lacks the slot: set wal_keep_size'
  WHEN current_setting('primary_conninfo') LIKE 'postgres%' THEN 'primary_conninfo as keyword=value, not as a URI'
  WHEN current_setting('recovery_target_timeline') <> 'latest' THEN 'recovery_target_timeline = latest'
  ELSE (SELECT min(name || ' in a configuration file, not from: ' || source) FROM pg_settings
    WHERE name IN ('primary_conninfo', 'synchronous_standby_names', 'default_transaction_read_only')
      AND source NOT IN ('default', 'configuration file'))
  END AS expected`

/** @throws {ConfigurationError} a failover would not work on this server. */
export async function checkSetup(query: RunQuery, name: string): Promise<void> {
  const [row] = await query(setupQuery)
  if (!row?.expected) return
  throw new ConfigurationError(`server "${name}" cannot fail over; expected ${row.expected}`)
}
