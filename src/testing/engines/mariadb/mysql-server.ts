/**
 * A single MySQL server with the defaults of hosted ones: a binary log with GTIDs, and `sql_require_primary_key`.
 * User `root`, no password, database `test`. Acknowledged commits survive `kill`.
 */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { enginePath } from '../availability.ts'
import { type EngineServer, externalServer, startServer } from '../engine-server.ts'
import { freePort } from '../ports.ts'
import { copyTemplate, run } from '../template.ts'
import { probeGreeting, userArgs } from './mariadb-server.ts'

export interface MysqlServerOptions {
  /** The suite needs the engine `mysql` for 8.4, and `mysql9` for 9. Default: `'8.4'`. */
  readonly version?: '8.4' | '9'
  /** As in `my.cnf`: `{ 'innodb-lock-wait-timeout': '2' }`. */
  readonly settings?: Readonly<Record<string, string>>
}

const smallRedoLog = '--innodb-redo-log-capacity=8M'

/**
 * Threads that spin or hand over the log suit many cores and a disk. With data in memory they only add a quarter to the processor
 * time. Other servers keep MySQL's defaults, so that measurements are those of a usual server.
 */
const withoutSpinning = { 'innodb-log-writer-threads': 'OFF', 'innodb-sync-spin-loops': '0' }

/** With `skip-name-resolve`, `root@localhost` does not match a TCP connection. */
const setUp = `create database test;
create user root@'127.0.0.1';
grant all on *.* to root@'127.0.0.1' with grant option;
`

/** Starts a MySQL server for tests: user `root`, no password, database `test`. */
export async function mysqlServer(options: MysqlServerOptions = {}): Promise<EngineServer> {
  const engine = options.version === '9' ? 'mysql9' : 'mysql'
  const external = externalServer(engine)
  if (external !== undefined) return external
  const file = enginePath(engine)
  const port = await freePort()
  const folder = await mysqlData(engine, file)
  const isInMemory = folder.startsWith('/dev/shm/')
  const settings = {
    datadir: folder,
    port: String(port),
    'server-id': String(port),
    'bind-address': '127.0.0.1',
    socket: join(folder, 's.sock'),
    'pid-file': join(folder, 'my.pid'),
    mysqlx: 'OFF',
    'performance-schema': 'OFF',
    'gtid-mode': 'ON',
    'enforce-gtid-consistency': 'ON',
    'sql-require-primary-key': 'ON',
    // Written to the kernel at each commit, which is enough for `kill`.
    'innodb-flush-log-at-trx-commit': '2',
    'sync-binlog': '0',
    'innodb-flush-method': 'nosync',
    ...(isInMemory && withoutSpinning),
    ...options.settings,
  }
  const args = Object.entries(settings).map(([name, value]) => `--${name}=${value}`)
  return startServer({
    name: engine,
    url: `mysql://root@127.0.0.1:${port}/test`,
    port,
    folder,
    file,
    args: ['--no-defaults', '--skip-name-resolve', smallRedoLog, ...args, ...userArgs()],
    isReady: () => probeGreeting(port),
  })
}

function mysqlData(engine: string, server: string): Promise<string> {
  return copyTemplate({
    engine,
    owner: {},
    async version() {
      const { stdout } = await run(server, ['--no-defaults', '--version'])
      return /Ver (\d+\.\d+\.\d+)/.exec(stdout)?.[1] ?? 'unknown'
    },
    async make(folder) {
      const script = `${folder}.sql`
      writeFileSync(script, setUp)
      const options = ['--initialize-insecure', `--datadir=${folder}`, `--init-file=${script}`]
      await run(server, ['--no-defaults', ...options, smallRedoLog, ...userArgs()])
      // It holds the server's UUID, and replication needs a different one on each server.
      rmSync(join(folder, 'auto.cnf'))
    },
  })
}
