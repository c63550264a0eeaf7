/**
 * MySQL and MariaDB as production runs them. Each profile is a server and the URL that a service would be given.
 */
import { dirname, join } from 'node:path'
import { enginePath } from '../availability.ts'
import { cutter } from '../cutter.ts'
import type { EngineServer } from '../engine-server.ts'
import { run } from '../template.ts'
import { until } from '../until.ts'
import { mariadbServer } from './mariadb-server.ts'
import { mysqlServer } from './mysql-server.ts'

/**
 * - `least-privilege`: the user has a password and no privileges. Grant them with `holdfast migrate` on `ownerUrl`.
 * - `busy-pool`: `createPool(url)` of mysql2 gives a pool of one connection, which the test then occupies.
 * - `failover`: a primary and an asynchronous replica behind one address.
 * - `unusual-defaults`: autocommit off, `SERIALIZABLE`, Latin-1, a time zone far from UTC, and `ANSI` as `sql_mode`.
 * - `newest`: MySQL 9.
 */
export type MysqlProfileName =
  'least-privilege' | 'busy-pool' | 'failover' | 'unusual-defaults' | 'newest'

export interface MysqlProfileOptions {
  /** The server to start. Default: `'mysql9'` for the profile `newest`, and `'mysql'`, which is 8.4, for the others. */
  readonly engine?: 'mysql' | 'mysql9' | 'mariadb'
}

export interface MysqlProfile extends AsyncDisposable {
  /** For the service. */
  readonly url: string
  /** For migrations. In the profile `failover`, it leads to the current primary. */
  readonly ownerUrl: string
  /** The first primary. */
  readonly server: EngineServer
  /** Only in the profile `failover`: the replica receives no commits from now on, so `failOver` loses them. */
  stopReplication?(): Promise<void>
  /**
   * Only in the profile `failover`: promotes the replica, and leads new connections to it. The old primary becomes
   * read-only and keeps its connections.
   */
  failOver?(): Promise<void>
  /** Stops all of its servers. */
  stop(): Promise<void>
}

type Engine = NonNullable<MysqlProfileOptions['engine']>
type Settings = Readonly<Record<string, string>>

const unusualDefaults: Settings = {
  autocommit: '0',
  'transaction-isolation': 'SERIALIZABLE',
  'character-set-server': 'latin1',
  'collation-server': 'latin1_swedish_ci',
  'default-time-zone': '+12:45',
  'sql-mode': 'ANSI,NO_BACKSLASH_ESCAPES,HIGH_NOT_PRECEDENCE,PAD_CHAR_TO_FULL_LENGTH',
}

const account = "app@'127.0.0.1'"
const createUser = `create user ${account} identified by 'secret'`
const grantDatabase = `grant all on test.* to ${account}`
/** MySQL checks the password with `caching_sha2_password`, for which mysql2 needs TLS or the server's public key. */
const toAppUrl = (url: string): string =>
  `${url.replace('//root@', '//app:secret@')}?allowPublicKeyRetrieval=true`

function start(engine: Engine, settings: Settings = {}): Promise<EngineServer> {
  if (engine === 'mariadb') return mariadbServer({ settings })
  return mysqlServer({ version: engine === 'mysql9' ? '9' : '8.4', settings })
}

/** Runs statements as `root` with the server's command-line client. */
async function runAsRoot(engine: Engine, { port }: EngineServer, sql: string): Promise<string> {
  const bin = join(dirname(dirname(enginePath(engine))), 'bin')
  const client = join(bin, engine === 'mariadb' ? 'mariadb' : 'mysql')
  const options = ['--no-defaults', '-h127.0.0.1', `-P${port}`, '-uroot', '-N', '-e', sql]
  return (await run(client, options)).stdout.trim()
}

/** Starts MySQL or MariaDB in a configuration that is common in production. */
export async function mysqlProfile(
  name: MysqlProfileName,
  { engine = name === 'newest' ? 'mysql9' : 'mysql' }: MysqlProfileOptions = {},
): Promise<MysqlProfile> {
  if (name === 'failover') return failoverProfile(engine)
  const server = await start(engine, name === 'unusual-defaults' ? unusualDefaults : {})
  const grant = name === 'least-privilege' ? '' : grantDatabase
  await runAsRoot(engine, server, `${createUser}; ${grant}`)
  const { url: ownerUrl, stop } = server
  const url = toAppUrl(ownerUrl) + (name === 'busy-pool' ? '&connectionLimit=1' : '')
  return { url, ownerUrl, server, stop, [Symbol.asyncDispose]: stop }
}

async function failoverProfile(engine: Engine): Promise<MysqlProfile> {
  const isMariadb = engine === 'mariadb'
  const [primary, replica] = await Promise.all([
    start(engine, { 'log-bin': 'bin', 'server-id': '1' }),
    start(engine, { 'log-bin': 'bin', 'server-id': '2' }),
  ])
  const source = isMariadb
    ? `change master to master_host = '127.0.0.1', master_port = ${primary.port}, master_user = 'root',
        master_use_gtid = slave_pos`
    : `change replication source to source_host = '127.0.0.1', source_port = ${primary.port}, source_user = 'root',
        source_auto_position = 1, get_source_public_key = 1`
  await runAsRoot(engine, replica, `set global read_only = 1; ${source}; start replica`)
  await runAsRoot(engine, primary, `${createUser}; ${grantDatabase}`)
  const proxy = await cutter(primary.url)

  let isReplicating = true
  async function stopReplication(): Promise<void> {
    if (!isReplicating) return
    isReplicating = false
    const written = isMariadb ? '@@gtid_binlog_pos' : '@@global.gtid_executed'
    const position = await runAsRoot(engine, primary, `select ${written}`)
    const wait = `select ${isMariadb ? 'master_gtid_wait' : 'wait_for_executed_gtid_set'}('${position}', 1)`
    const hasApplied = async () => (await runAsRoot(engine, replica, wait)) === '0'
    await until('the replica has caught up', 60_000, hasApplied)
    await runAsRoot(engine, replica, 'stop replica')
  }
  async function stop(): Promise<void> {
    await Promise.all([proxy.close(), primary.stop(), replica.stop()])
  }
  return {
    url: toAppUrl(proxy.url),
    ownerUrl: proxy.url,
    server: primary,
    stopReplication,
    async failOver() {
      await runAsRoot(engine, primary, 'set global read_only = 1')
      await stopReplication()
      await runAsRoot(engine, replica, 'set global read_only = 0')
      proxy.moveTo(replica.url, { keepsConnections: true })
    },
    stop,
    [Symbol.asyncDispose]: stop,
  }
}
