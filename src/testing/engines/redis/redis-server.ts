/**
 * A single Redis or Valkey server. Acknowledged writes survive `kill`, by its append-only file.
 */
import { enginePath } from '../availability.ts'
import { type EngineServer, externalServer, startServer } from '../engine-server.ts'
import { freePort } from '../ports.ts'
import { dataFolder } from '../workspace.ts'
import { redisCommand } from './redis-command.ts'

export interface RedisServerOptions {
  /**
   * When a write reaches the disk. Default: `everysec`, as Redis has it. `always` makes each write wait for it;
   * `no` is the fastest.
   */
  readonly appendfsync?: 'always' | 'everysec' | 'no'
  /** Further settings, as in `redis.conf`: `{ maxmemory: '10mb' }`. */
  readonly settings?: Readonly<Record<string, string>>
}

/** Starts a Redis or Valkey server for tests, with an append-only file. */
export async function redisServer(options: RedisServerOptions = {}): Promise<EngineServer> {
  return externalServer('redis') ?? startRedis(await freePort(), options)
}

/** Starts a Valkey server for tests. Valkey has the protocol and settings of Redis, and further commands from version 9. */
export async function valkeyServer(options: RedisServerOptions = {}): Promise<EngineServer> {
  return externalServer('valkey') ?? startRedis(await freePort(), options, 'valkey')
}

export function startRedis(
  port: number,
  options: RedisServerOptions,
  engine: 'redis' | 'redis8' | 'valkey' = 'redis',
): Promise<EngineServer> {
  const folder = dataFolder(engine)
  const settings = {
    port: String(port),
    bind: '127.0.0.1',
    dir: folder,
    save: '',
    appendonly: 'yes',
    appendfsync: options.appendfsync ?? 'everysec',
    // By default a primary waits five seconds for more replicas before it serves the first.
    'repl-diskless-sync-delay': '0',
    ...options.settings,
  }
  return startServer({
    name: engine,
    url: `redis://127.0.0.1:${port}`,
    port,
    folder,
    file: enginePath(engine),
    args: Object.entries(settings).flatMap(([name, value]) => [`--${name}`, ...value.split(' ')]),
    // A server that still loads its data answers with an error.
    isReady: async () => (await redisCommand(port, 'PING')) === 'PONG',
    beforeKill: () => writeBeforeReplying(port),
  })
}

/**
 * With `everysec`, Redis keeps acknowledged writes in memory for up to two seconds while a sync is running. With `no`, it
 * passes them to the kernel before each reply. A restart restores the setting.
 */
async function writeBeforeReplying(port: number): Promise<void> {
  // A server that refuses `CONFIG` must still be killed.
  await redisCommand(port, 'CONFIG', 'SET', 'appendfsync', 'no').catch(() => undefined)
}
