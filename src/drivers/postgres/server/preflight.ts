/**
 * Checks whether a server can uphold the stores' guarantees. It needs no monitoring privileges, and reads only what managed
 * services support.
 */

import {
  ConfigurationError,
  type HoldfastError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { ServerFinding } from '../../../core/ports/data/server-findings.ts'
import { hasDefaultGrantsSql } from '../../../core/runtime/migrations/default-grants.ts'
import { tooOldError } from '../../shared/connection/versions.ts'
import type { PostgresConnection, SessionDefaults } from '../client.ts'

/** The oldest version that runs the statements, in the format of `server_version_num`. */
const versionMin = 130_000

export interface ServerFacts extends SessionDefaults {
  readonly version: number
  readonly read_only: string
  readonly is_replica: boolean
  /** Whether a replica receives WAL. `false` also if the server does not say. */
  readonly has_primary: boolean
  readonly encoding: string
  readonly fsync: string
  readonly full_page_writes: string
  readonly autovacuum: string
  readonly standbys: string
  /** Aurora and Neon make writes durable in a storage service, whatever `fsync` and `full_page_writes` say. */
  readonly has_own_storage: boolean
  readonly first_schema: string | null
  /** Where the `search_path` finds the tables. */
  readonly found_schema: string | null
  /** The tables and sequences of Holdfast that the role may read, separated by spaces. */
  readonly tables: string | null
  readonly functions: string | null
  /** Whether this role can revoke any. */
  readonly has_default_grants: boolean
}

const settings = ['fsync', 'full_page_writes', 'autovacuum']
const factColumns = `current_setting('server_version_num')::int as version,
  current_setting('default_transaction_read_only') as read_only, pg_is_in_recovery() as is_replica,
  current_setting('server_encoding') as encoding,
  ${settings.map((name) => `current_setting('${name}') as ${name}`).join(', ')},
  to_regproc('aurora_version') is not null or current_setting('neon.timeline_id', true) is not null as has_own_storage,
  current_schema()::text as first_schema,
  (select n.nspname::text from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where c.relname = 'holdfast_format' and pg_table_is_visible(c.oid)) as found_schema,
  (select string_agg(relname, ' ') from pg_class where relname like 'holdfast%' and relkind in ('r', 'p', 'S')
    and pg_table_is_visible(oid) and has_schema_privilege(relnamespace, 'USAGE') and has_table_privilege(oid, 'SELECT')) as tables,
  (select string_agg(proname, ' ') from pg_proc where proname like 'holdfast%' and pg_function_is_visible(oid)) as functions,
  ${hasDefaultGrantsSql} as has_default_grants`

/** Also adapts the connection to the server. */
export async function readServerFacts(connection: PostgresConnection): Promise<ServerFacts> {
  const facts = { ...(await connection.adapt<ServerFacts>([factColumns])), has_primary: false }
  if (!facts.is_replica) return facts
  // Aurora does not support this view. Either way the driver does not open.
  const receivers = await connection
    .queryUnprepared('select 1 from pg_stat_wal_receiver')
    .catch(() => [])
  return { ...facts, has_primary: receivers.length > 0 }
}

type StartupFacts = Pick<ServerFacts, 'version' | 'read_only' | 'is_replica' | 'has_primary'>

/** Returns the error with which the driver refuses this server, if any. */
export function findServerError(facts: StartupFacts): HoldfastError | undefined {
  const { version, read_only, is_replica, has_primary } = facts
  const details = { version, read_only, is_replica, has_primary }
  const toError = (message: string) => new ConfigurationError(message, { details })
  if (version < versionMin) {
    const found = `is version ${majorOf(version)}`
    return tooOldError({
      subject: 'this Postgres',
      found,
      versionMin: `${majorOf(versionMin)}`,
      details,
    })
  }
  if (is_replica && has_primary) {
    return toError(
      'this Postgres is a replica, which takes no writes: give postgres() a pool that connects to the primary',
    )
  }
  // In a failover the same address may lead to a primary in a moment.
  if (is_replica) {
    return new UnavailableError(
      'this Postgres is a replica that takes no writes yet; unless a failover is under way, connect to the primary',
    )
  }
  if (read_only === 'on') {
    return toError(
      'the transactions of this pool are read-only: set `default_transaction_read_only = off` for its user or database',
    )
  }
  return undefined
}

const majorOf = (version: number): number => Math.floor(version / 10_000)

type Problem = readonly [severity: 'warning' | 'error', breaks: string, change: string]

export function finding(setting: string, found: string, problem: Problem | false): ServerFinding {
  if (!problem) return { setting, found, severity: 'ok' }
  const [severity, breaks, change] = problem
  return { setting, found, severity, breaks, change }
}

/** @param schema the option of the driver. */
export function serverFindings(facts: ServerFacts, schema: string | undefined): ServerFinding[] {
  const { version, is_replica, read_only, encoding, autovacuum, first_schema, found_schema } = facts
  const cannotOpen = 'the driver does not open'
  return [
    finding(
      'version',
      `${majorOf(version)}.${version % 10_000}`,
      version < versionMin && ['error', cannotOpen, `upgrade to ${majorOf(versionMin)} or newer`],
    ),
    finding(
      'role',
      is_replica ? 'replica' : 'primary',
      is_replica && ['error', cannotOpen, 'connect to the primary'],
    ),
    finding(
      'default_transaction_read_only',
      read_only,
      read_only === 'on' && ['error', cannotOpen, 'set it to off for this role or database'],
    ),
    finding('default_transaction_isolation', facts.isolation, false),
    ...durabilityFindings(facts),
    finding(
      'server_encoding',
      encoding,
      encoding !== 'UTF8' && [
        'warning',
        'a call fails if its key or value has a character that this encoding lacks, and locks cannot be listed',
        "use a database that was created with ENCODING 'UTF8'",
      ],
    ),
    finding(
      'autovacuum',
      autovacuum,
      autovacuum === 'off' && [
        'warning',
        'queues and locks get slower with every message, because their dead rows stay',
        'set autovacuum = on',
      ],
    ),
    finding(
      'schema',
      schema ?? found_schema ?? first_schema ?? 'none',
      schema === undefined &&
        found_schema !== null &&
        found_schema !== first_schema && [
          'warning',
          `the search_path begins with ${first_schema}, but the driver uses the tables that it finds further on`,
          'set the option `schema` to the one that you mean',
        ],
    ),
  ]
}

function durabilityFindings(facts: ServerFacts): ServerFinding[] {
  const { fsync, full_page_writes, synchronousCommit, standbys, has_own_storage } = facts
  const commit: Problem | false =
    synchronousCommit === 'off'
      ? [
          'warning',
          'the driver turns it on for its own writes, but a crash can undo a transaction of yours whose outbox message was sent',
          'set synchronous_commit = on for this role',
        ]
      : synchronousCommit === 'local' &&
        standbys !== '' && [
          'warning',
          'commits do not wait for the synchronous standby, so a failover can lose acknowledged messages',
          'set synchronous_commit = on for this role',
        ]
  return [
    finding('synchronous_commit', synchronousCommit, commit),
    finding(
      'fsync',
      fsync,
      fsync === 'off' &&
        !has_own_storage && [
          'error',
          'a power failure loses acknowledged messages and can corrupt the database',
          'set fsync = on',
        ],
    ),
    finding(
      'full_page_writes',
      full_page_writes,
      full_page_writes === 'off' &&
        !has_own_storage && [
          'warning',
          'a power failure can corrupt the database, unless the file system prevents partial writes',
          'set full_page_writes = on',
        ],
    ),
  ]
}

/** A client whose settings cannot be copied, such as a wrapper around a pool. */
export const sharedClientFinding: ServerFinding = finding('client', 'one that cannot be copied', [
  'warning',
  'heartbeats wait behind your queries, so a busy pool can lose locks and repeat work',
  'pass a URL, a pg.Pool, or a client of the package "postgres"',
])
