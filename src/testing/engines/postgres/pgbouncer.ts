/**
 * PgBouncer in front of a Postgres server: a connection pool that gives a client another session for each transaction.
 * Session locks, LISTEN, SET and named prepared statements break behind it, mostly without an error.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { enginePath } from '../availability.ts'
import { type EngineServer, startServer } from '../engine-server.ts'
import { freePort } from '../ports.ts'
import { dataFolder } from '../workspace.ts'
import { postgresOwner } from './postgres-data.ts'
import { postgresQuery } from './postgres-query.ts'

export interface PgbouncerOptions {
  /** When a client's session returns to the pool. Default: `transaction`. */
  readonly poolMode?: 'session' | 'transaction' | 'statement'
  /** The number of connections to Postgres. With two or more, a client's session varies. Default: 2. */
  readonly poolSize?: number
  /** The role as which it logs in to Postgres, for every client. Default: `postgres`. */
  readonly role?: string
}

/** Starts PgBouncer in front of a Postgres server, for tests. */
export async function pgbouncer(
  postgres: Pick<EngineServer, 'host' | 'port'>,
  options: PgbouncerOptions = {},
): Promise<EngineServer> {
  const { role = 'postgres' } = options
  const port = await freePort()
  const owner = postgresOwner()
  const folder = dataFolder('pgbouncer', owner)
  const file = join(folder, 'pgbouncer.ini')
  const lines = [
    '[databases]',
    `* = user=${role} host=${postgres.host} port=${postgres.port}`,
    '[pgbouncer]',
    'listen_addr = 127.0.0.1',
    `listen_port = ${port}`,
    'unix_socket_dir =',
    'auth_type = any',
    'admin_users = postgres',
    `pool_mode = ${options.poolMode ?? 'transaction'}`,
    `default_pool_size = ${options.poolSize ?? 2}`,
    'max_client_conn = 500',
    'server_round_robin = 1', // exposes any reliance on session state at once
    'ignore_startup_parameters = extra_float_digits',
  ]
  writeFileSync(file, `${lines.join('\n')}\n`)
  return startServer({
    name: 'pgbouncer',
    url: `postgres://${role}@127.0.0.1:${port}/postgres`,
    port,
    folder,
    file: enginePath('pgbouncer'),
    args: ['-q', file],
    owner,
    stopSignal: 'SIGINT',
    isReady: async () => (await postgresQuery(port, 'SELECT 1')).length === 1,
  })
}
