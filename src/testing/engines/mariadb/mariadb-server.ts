/**
 * A single MariaDB server. User `root`, no password, database `test`. Acknowledged commits survive `kill`.
 */
import { rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import process from 'node:process'
import { enginePath } from '../availability.ts'
import { type EngineServer, externalServer, startServer } from '../engine-server.ts'
import { freePort } from '../ports.ts'
import { probeTcp } from '../tcp-probe.ts'
import { copyTemplate, run } from '../template.ts'

export interface MariadbServerOptions {
  /** As in `my.cnf`: `{ 'innodb-lock-wait-timeout': '2' }`. */
  readonly settings?: Readonly<Record<string, string>>
}

const PROTOCOL_VERSION = 10

/** The server runs as root only with this option. */
export const userArgs = (): string[] => (process.getuid?.() === 0 ? ['--user=root'] : [])

/** The server sends the first packet: a greeting, or an error with 255 as its protocol version. */
export const probeGreeting = (port: number): Promise<boolean> =>
  probeTcp({
    port,
    request: '',
    read: (received) => (received.length > 4 ? received[4] === PROTOCOL_VERSION : undefined),
  })

/** Starts a MariaDB server for tests: user `root`, no password, database `test`. */
export async function mariadbServer(options: MariadbServerOptions = {}): Promise<EngineServer> {
  const external = externalServer('mariadb')
  if (external !== undefined) return external
  const port = await freePort()
  const folder = await mariadbData()
  // Without this file, the database has the server's collation.
  rmSync(join(folder, 'test', 'db.opt'), { force: true })
  const settings = {
    datadir: folder,
    tmpdir: folder, // not shared, because a starting server deletes all temporary tables in it
    port: String(port),
    'bind-address': '127.0.0.1',
    socket: join(folder, 's.sock'),
    'pid-file': join(folder, 'my.pid'),
    // Written to the kernel at each commit, which is enough for `kill`.
    'innodb-flush-log-at-trx-commit': '2',
    'innodb-flush-method': 'nosync',
    ...(await newestDefaults(options)),
    ...options.settings,
  }
  const args = Object.entries(settings).map(([name, value]) => `--${name}=${value}`)
  return startServer({
    name: 'mariadb',
    url: `mysql://root@127.0.0.1:${port}/test`,
    port,
    folder,
    file: enginePath('mariadb'),
    args: ['--no-defaults', '--skip-name-resolve', ...args, ...userArgs()],
    isReady: () => probeGreeting(port),
  })
}

let version: Promise<string> | undefined

function readVersion(): Promise<string> {
  version ??= run(enginePath('mariadb'), ['--no-defaults', '--version']).then(
    ({ stdout }) => /\d+\.\d+\.\d+/.exec(stdout)?.[0] ?? 'unknown',
  )
  return version
}

/** The defaults of MariaDB 11.8 that change what statements do, as far as the installed version has them. */
async function newestDefaults({ settings = {} }: MariadbServerOptions): Promise<object> {
  const isolation = { 'loose-innodb-snapshot-isolation': 'ON' }
  if (Object.keys(settings).some((name) => /^(character.set|collation).server$/.test(name)))
    return isolation
  const hasUca1400 = !/^10\.\d\./.test(await readVersion())
  return {
    ...isolation,
    'character-set-server': 'utf8mb4',
    ...(hasUca1400 && { 'collation-server': 'utf8mb4_uca1400_ai_ci' }),
  }
}

function mariadbData(): Promise<string> {
  const server = enginePath('mariadb')
  return copyTemplate({
    engine: 'mariadb',
    owner: {},
    version: readVersion,
    async make(folder) {
      const options = [
        '--no-defaults',
        `--datadir=${folder}`,
        '--auth-root-authentication-method=normal',
        '--skip-name-resolve',
        '--innodb-log-file-size=8M',
      ]
      // Packages may install this in /usr/bin and the server elsewhere.
      const installer = join(dirname(dirname(server)), 'bin', 'mariadb-install-db')
      await run(installer, [...options, ...userArgs()])
    },
  })
}
