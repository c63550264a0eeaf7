/**
 * A Postgres primary with streaming standbys, whose roles are in their files, so that `replication()` can change them.
 */
import { appendFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { enginePath } from '../availability.ts'
import type { EngineServer } from '../engine-server.ts'
import { freePorts } from '../ports.ts'
import { run } from '../template.ts'
import { until } from '../until.ts'
import { postgresData, postgresOwner } from './postgres-data.ts'
import { postgresQuery } from './postgres-query.ts'
import { type PostgresServerOptions, startPostgres } from './postgres-server.ts'

export interface PostgresGroup extends AsyncDisposable {
  /** The first begins as the primary. */
  readonly servers: readonly EngineServer[]
  /** Does what an operator does with a former primary: stops it, runs `pg_rewind`, and starts it as a standby. */
  rewind(server: EngineServer, primary: EngineServer): Promise<void>
  /** Stops all of its servers. */
  stop(): Promise<void>
}

const WITHIN_MS = 60_000
const conninfo = (port: number) => `host=127.0.0.1 port=${port} user=postgres`
// In the file, because `pg_rewind` recovers a crashed server by itself and must keep its log.
const rewindSettings = `wal_log_hints = on
wal_keep_size = 512MB
wal_level = logical
max_prepared_transactions = 64
`

/** Starts a Postgres primary and streaming standbys whose roles `replication()` can change. */
export async function postgresGroup(
  size = 3,
  options: PostgresServerOptions = {},
): Promise<PostgresGroup> {
  const ports = await freePorts(size)
  const [first = 0] = ports
  const folders = new Map<number, string>()
  async function start(port: number): Promise<EngineServer> {
    const folder = await postgresData()
    folders.set(port, folder)
    appendFileSync(join(folder, 'postgresql.conf'), rewindSettings)
    if (port !== first) {
      writeFileSync(join(folder, 'standby.signal'), '')
      appendFileSync(
        join(folder, 'postgresql.auto.conf'),
        `primary_conninfo = '${conninfo(first)}'\n`,
      )
    }
    return startPostgres(port, folder, options.settings)
  }
  const servers = [await start(first), ...(await Promise.all(ports.slice(1).map(start)))]
  await until('the standbys follow', WITHIN_MS, async () => {
    const sql = `SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'`
    return (await postgresQuery(first, sql)).length === size - 1
  })
  const stop = async () => {
    await Promise.all(servers.map((server) => server.stop()))
  }
  return {
    servers,
    async rewind(server, primary) {
      const folder = folders.get(server.port) ?? ''
      await server.kill()
      rmSync(join(folder, 'standby.signal'), { force: true })
      // `pg_rewind` reads the timeline of the primary from its last checkpoint.
      await postgresQuery(primary.port, 'CHECKPOINT', WITHIN_MS)
      const program = join(dirname(enginePath('postgres')), 'pg_rewind')
      const args = ['-D', folder, '--source-server', conninfo(primary.port), '-R', '--no-sync']
      await run(program, args, { cwd: folder, ...postgresOwner() })
      await server.restart()
    },
    stop,
    [Symbol.asyncDispose]: stop,
  }
}
