/**
 * The source deletes the rows that have moved. If the target then failed over to a standby that lacks their copies, rows of any age
 * would be lost. So the mover waits for every standby whose progress it can see: on the primary, or on the replicas of a read-write
 * split. A resharding does not begin if a database has other standbys.
 */
import { ConfigurationError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import type { Row } from '../database/dialects.ts'
import { createShard, type Shard } from '../database/shard.ts'
import type { ShardSet } from '../map/shard-map.ts'
import {
  includes,
  mariadbPositions,
  type Position,
  parsePositionRow,
  postgresPositions,
} from '../read-write-split/position.ts'
import type { Progress } from './progress.ts'

export interface StandbyContext extends ShardSet {
  readonly signal: AbortSignal
  readonly ignoreUnknownStandbys?: boolean | undefined
  /** The database through the application's own role. */
  appShard(name: string): Shard
}

export interface MovingContext extends StandbyContext {
  readonly progress: Progress
}

/** A standby as its primary shows it. */
interface Standby {
  readonly name: string
  readonly isConnected: boolean
  /** Absent if the primary does not show it. */
  readonly lsn?: bigint | undefined
}

interface Standbys {
  readonly standbys: readonly Standby[]
  /** Whether a standby has acknowledged every commit so far. */
  readonly isSynchronous: boolean
}

interface Servers {
  readonly primary: Shard
  readonly replicas: readonly Shard[]
  ask(server: Shard, text: string): Promise<readonly Row[]>
}

const pollMs = 50

/**
 * Any role sees the slots and the processes, but only `pg_monitor` sees the positions of these. Logical subscribers and backups
 * cannot take over, nor can `pg_receivewal`, which reports no replay position.
 */
const postgresStandbys = `SELECT coalesce(slot_name::text, application_name) AS name, (pid IS NOT NULL)::int AS connected,
    (coalesce(flush_lsn, CASE WHEN NOT temporary THEN restart_lsn END) - '0/0')::text AS lsn,
    (current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') NOT IN ('off', 'local'))::int AS synchronous
  FROM pg_stat_replication FULL JOIN pg_replication_slots ON active_pid = pid
  WHERE slot_type IS DISTINCT FROM 'logical' AND CASE WHEN pid IS NULL THEN restart_lsn IS NOT NULL AND wal_status <> 'lost'
    ELSE state IS NULL OR replay_lsn IS NOT NULL OR NOT temporary AND write_lsn IS NULL END`

const mysqlStatus = `SHOW GLOBAL STATUS
  WHERE variable_name IN ('Slaves_connected', 'Rpl_semi_sync_master_status', 'Rpl_semi_sync_source_status')`
/** It shows the threads of other users only with the privilege PROCESS. */
const mysqlDumps = `SELECT count(*) AS count FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'`

const queriesOf = ({ dialect }: Shard) =>
  dialect.name === 'postgres' ? postgresPositions : mariadbPositions

function serversOf(context: StandbyContext, primary: Shard): Servers {
  const { node, timeoutMs, signal } = context
  const { replicas = [] } = primary.replicas ?? context.appShard(primary.name).replicas ?? {}
  return {
    primary,
    replicas: replicas.map((database, at) =>
      createShard(
        { scope: primary.scope, name: `${primary.name}.replicas[${at}]`, database },
        node.runtime.timers,
        timeoutMs,
      ),
    ),
    ask: async (server, text) => (await server.run({ text, values: [] }, signal)).rows,
  }
}

async function readIdentity({ ask }: Servers, server: Shard): Promise<string> {
  const text = queriesOf(server).identity ?? 'SELECT @@server_id AS value'
  return textOf((await ask(server, text))[0]?.value)
}

/** `replicas` may list every server. */
async function withoutPrimary(servers: Servers, identity: string): Promise<Servers> {
  const identities = await Promise.all(servers.replicas.map((one) => readIdentity(servers, one)))
  return { ...servers, replicas: servers.replicas.filter((_, at) => identities[at] !== identity) }
}

async function readStandbys({ primary, ask }: Servers): Promise<Standbys> {
  if (primary.dialect.name === 'postgres') {
    const rows = await ask(primary, postgresStandbys)
    const standbys = rows.map(({ name, connected, lsn }) => ({
      name: String(name),
      isConnected: Number(connected) === 1,
      lsn: lsn === null ? undefined : BigInt(String(lsn)),
    }))
    return { standbys, isSynchronous: Number(rows[0]?.synchronous) === 1 }
  }
  const status = (await ask(primary, mysqlStatus)).map((row) => Object.values(row).map(textOf))
  const count =
    status.find(([name]) => name === 'Slaves_connected')?.[1] ??
    (await ask(primary, mysqlDumps))[0]?.count
  return {
    standbys: Array.from({ length: Number(count) }, () => ({ name: '', isConnected: true })),
    isSynchronous: status.some(([, value]) => value === 'ON'),
  }
}

/** Why the mover cannot tell when the standbys have a commit, with the remedy. */
function describeUnknown(
  { primary, replicas }: Servers,
  { standbys, isSynchronous }: Standbys,
): string | undefined {
  const otherwise = 'or, if none of them can become the primary, pass ignoreUnknownStandbys: true'
  const absent = standbys.find(({ isConnected }) => !isConnected)
  if (absent)
    return `no standby of "${primary.name}" uses the replication slot "${absent.name}"; reconnect it or drop the slot, ${otherwise}`
  const isHidden = standbys.some(({ lsn }) => lsn === undefined)
  if (!isHidden || isSynchronous || standbys.length <= replicas.length) return undefined
  const grant = primary.dialect.name === 'postgres' ? "grant pg_monitor to the mover's role, " : ''
  return `"${primary.name}" has standbys whose progress the mover cannot see, so a failover could lose moved rows; ${grant}list all ${standbys.length} as the replicas of a readWriteSplit in databases or moverDatabases, ${otherwise}`
}

/** MariaDB shows the number of its replicas to any user, and MySQL only to one with PROCESS, which this table needs too. */
async function mayHideStandbys({ primary, ask }: Servers): Promise<boolean> {
  const text = `SELECT 1 /*!80000 FROM information_schema.innodb_metrics LIMIT 1 */`
  if (primary.dialect.name !== 'mysql') return false
  const [binaryLog] = await ask(primary, 'SELECT @@log_bin AS value')
  if (!Number(binaryLog?.value)) return false
  try {
    await ask(primary, text)
    return false
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    return true
  }
}

/** @throws {ConfigurationError} */
export async function requireKnownStandbys(context: StandbyContext, shard: Shard): Promise<void> {
  if (shard.dialect.name === 'sqlite' || context.ignoreUnknownStandbys) return
  const all = serversOf(context, shard)
  const servers = await withoutPrimary(all, await readIdentity(all, shard))
  const found = await readStandbys(servers)
  const problem = describeUnknown(servers, found)
  if (problem !== undefined) throw new ConfigurationError(problem)
  if (servers.replicas.length > 0 || found.isSynchronous) return
  if (!(await mayHideStandbys(servers))) return
  const fields = { name: context.name, database: shard.name }
  context.node.observer.event('reshardingStandbysUnchecked', fields)
}

/** Postgres can take seconds to flush what follows its last commit, so it is asked for that only if commits do not flush. */
async function readCommitted({ primary, ask }: Servers): Promise<Position> {
  const { written, flushed } = queriesOf(primary)
  const isUnflushed =
    primary.dialect.name === 'postgres' &&
    (await ask(primary, 'SHOW synchronous_commit'))[0]?.synchronous_commit === 'off'
  return parsePositionRow(await ask(primary, isUnflushed ? written : flushed))
}

async function findBehind(
  { replicas, ask }: Servers,
  standbys: readonly Standby[],
  position: Position,
): Promise<string | undefined> {
  for (const replica of replicas) {
    const replayed = parsePositionRow(await ask(replica, queriesOf(replica).replayed))
    if (!includes(replayed, position)) return replica.name
  }
  const required = position.get('lsn') ?? 0n
  return standbys.find(({ lsn, isConnected }) => isConnected && (lsn ?? required) < required)?.name
}

/** Waits until the standbys have received what the database has committed. @throws {UnavailableError} */
export async function waitForStandbys(context: MovingContext, shard: Shard): Promise<void> {
  if (shard.dialect.name === 'sqlite') return
  const cause = `it waits until the standbys of "${shard.name}" have the moved rows`
  await context.progress.during(cause, pollStandbys(context, shard))
}

async function pollStandbys(context: StandbyContext, shard: Shard): Promise<void> {
  const { node, timeoutMs, signal, ignoreUnknownStandbys } = context
  const { clock, timers } = node.runtime
  const untilMs = clock.monotonicMs() + timeoutMs
  let servers = serversOf(context, shard)
  let found = await readStandbys(servers)
  if (found.standbys.length + servers.replicas.length === 0) return
  const identity = await readIdentity(servers, shard)
  servers = await withoutPrimary(servers, identity)
  let position: Position | undefined
  for (;;) {
    let problem = ignoreUnknownStandbys ? undefined : describeUnknown(servers, found)
    if (servers.replicas.length > 0 || found.standbys.some(({ lsn }) => lsn !== undefined)) {
      position ??= await readCommitted(servers)
      const behind = await findBehind(servers, found.standbys, position)
      if (behind !== undefined)
        problem ??= `the standby "${behind}" of "${shard.name}" has not received the move within ${timeoutMs} ms`
    }
    if (problem === undefined) break
    if (clock.monotonicMs() >= untilMs) throw new UnavailableError(problem)
    await sleep(timers, pollMs, { signal })
    found = await readStandbys(servers)
  }
  // A standby that was behind may have been promoted, and then has none of its own.
  if ((await readIdentity(servers, shard)) !== identity)
    throw new UnavailableError(`"${shard.name}" has failed over or restarted during a move`)
}

/** Waits for the databases that have got the buckets whose rows this one is about to delete. */
export async function waitForCopies(context: MovingContext, source: Shard): Promise<void> {
  if (source.dialect.name === 'sqlite') return
  const { rows } = await source.run(
    source.sql(
      `SELECT DISTINCT peer FROM holdfast_shard_copied JOIN holdfast_shard_bucket USING (scope, bucket)
       WHERE scope = ? AND state = 'left' AND move_id <> ''`,
      source.scope,
    ),
  )
  for (const { peer } of rows) {
    const target = context.shards.get(textOf(peer))
    if (target) await waitForStandbys(context, target)
  }
}
