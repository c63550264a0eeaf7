/**
 * A single memcached server. It keeps nothing: after `kill` it is empty.
 */
import { chmodSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import type { Tls } from '../../core/runtime/tls/credentials.ts'
import { enginePath } from './availability.ts'
import { type EngineServer, externalServer, startServer } from './engine-server.ts'
import { freePorts } from './ports.ts'
import { probeTcp } from './tcp-probe.ts'
import { dataFolder } from './workspace.ts'

export interface MemcachedServerOptions {
  /** The memory limit, above which the server evicts entries. Default: 64. */
  readonly memoryMegabytes?: number
  /** The server's certificate, which must name `127.0.0.1`. Clients need no certificate. */
  readonly tls?: Required<Tls>
  /** The password of each user. With it, clients must log in. */
  readonly users?: Readonly<Record<string, string>>
  /** Further arguments of the program, such as `['-M']`. */
  readonly args?: readonly string[]
}

/** Starts a memcached server for tests. */
export async function memcachedServer(options: MemcachedServerOptions = {}): Promise<EngineServer> {
  const { tls, users, args } = options
  const external = tls || users || args ? undefined : externalServer('memcached')
  if (external !== undefined) return external
  const [port = 0, probePort = 0] = await freePorts(2)
  const folder = dataFolder('memcached')
  function file(name: string, text: string): string {
    chmodSync(folder, 0o755) // the server may have changed its user when it reads the file
    writeFileSync(join(folder, name), text)
    return name
  }
  const logins = Object.entries(users ?? {}).map(([user, password]) => `${user}:${password}\n`)
  const userArgs = process.getuid?.() === 0 ? ['-u', 'nobody'] : []
  return startServer({
    name: 'memcached',
    url: `${tls ? 'memcacheds' : 'memcached'}://127.0.0.1:${port}`,
    port,
    folder,
    file: enginePath('memcached'),
    args: [
      '-l',
      '127.0.0.1',
      '-p',
      String(port),
      '-U',
      '0',
      '-m',
      String(options.memoryMegabytes ?? 64),
      ...userArgs,
      ...(users ? ['-Y', file('users', logins.join(''))] : []),
      ...(tls ? ['-Z', '-l', `notls:127.0.0.1:${probePort}`] : []),
      ...(tls
        ? ['-o', `ssl_chain_cert=${file('cert', tls.cert)},ssl_key=${file('key', tls.key)}`]
        : []),
      ...(args ?? []),
    ],
    stopSignal: 'SIGKILL', // a graceful stop takes a second and saves nothing
    isReady: () =>
      probeTcp({
        port: tls ? probePort : port,
        request: 'version\r\n',
        read: (received) => /^(VERSION|CLIENT_ERROR)/.test(received.toString()) || undefined,
      }),
  })
}
