/**
 * A single memcached server. It keeps nothing: after `kill` it is empty.
 */
import process from 'node:process'
import { enginePath } from './available.ts'
import { type EngineServer, runningServer, startServer } from './engine-server.ts'
import { exchange } from './exchange.ts'
import { freePort } from './ports.ts'
import { dataFolder } from './workspace.ts'

export interface MemcachedServerOptions {
  /** From which on it evicts. Default: 64. */
  readonly memoryMegabytes?: number
}

/** Starts a memcached server for tests. */
export async function memcachedServer(options: MemcachedServerOptions = {}): Promise<EngineServer> {
  const running = runningServer('memcached')
  if (running !== undefined) return running
  const port = await freePort()
  const asUser = process.getuid?.() === 0 ? ['-u', 'nobody'] : []
  return startServer({
    name: 'memcached',
    url: `memcached://127.0.0.1:${port}`,
    port,
    folder: dataFolder('memcached'),
    file: enginePath('memcached'),
    args: [
      ...['-l', '127.0.0.1', '-p', String(port), '-U', '0'],
      ...['-m', String(options.memoryMegabytes ?? 64)],
      ...asUser,
    ],
    stopSignal: 'SIGKILL', // it has nothing to save, and takes a second to do so
    answers: () =>
      exchange({
        port,
        request: 'version\r\n',
        read: (received) => received.toString().startsWith('VERSION') || undefined,
      }),
  })
}
