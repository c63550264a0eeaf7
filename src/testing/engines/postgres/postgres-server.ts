/**
 * A single Postgres server, ready for two-phase commit and logical decoding. User `postgres`, no password.
 */
import { enginePath } from '../availability.ts'
import { type EngineServer, externalServer, startServer } from '../engine-server.ts'
import { freePort } from '../ports.ts'
import { postgresData, postgresOwner } from './postgres-data.ts'
import { postgresQuery } from './postgres-query.ts'

export interface PostgresServerOptions {
  /** As in `postgresql.conf`: `{ fsync: 'off', max_connections: '20' }`. */
  readonly settings?: Readonly<Record<string, string>>
}

const defaults = {
  listen_addresses: '127.0.0.1',
  unix_socket_directories: '',
  max_prepared_transactions: '64',
  wal_level: 'logical',
  shared_buffers: '16MB',
  // Lets a standby catch up after downtime, without a replication slot that needs cleanup.
  wal_keep_size: '512MB',
  max_wal_size: '512MB',
  wal_retrieve_retry_interval: '100ms',
}

/** Starts a Postgres server for tests: user `postgres`, no password. */
export async function postgresServer(options: PostgresServerOptions = {}): Promise<EngineServer> {
  return (
    externalServer('postgres') ??
    startPostgres(await freePort(), await postgresData(), options.settings)
  )
}

export function startPostgres(
  port: number,
  folder: string,
  settings: Readonly<Record<string, string>> = {},
  engine: 'postgres' | 'postgres18' = 'postgres',
): Promise<EngineServer> {
  const all = Object.entries({ ...defaults, ...settings, port: String(port) })
  return startServer({
    name: 'postgres',
    url: `postgres://postgres@127.0.0.1:${port}/postgres`,
    port,
    folder,
    file: enginePath(engine),
    args: ['-D', folder, ...all.flatMap(([name, value]) => ['-c', `${name}=${value}`])],
    owner: postgresOwner(),
    // SIGTERM would wait for every client to leave, for ever if need be.
    stopSignal: 'SIGINT',
    isReady: async () => (await postgresQuery(port, 'SELECT 1')).length === 1,
  })
}
