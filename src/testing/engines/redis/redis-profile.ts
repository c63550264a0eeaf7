/**
 * Redis as production runs it: a restricted user, a failover behind one address, a full memory, a cluster, and the newest
 * servers.
 */
import { connect, createServer, type Socket } from 'node:net'
import type { EngineServer } from '../engine-server.ts'
import { freePort } from '../ports.ts'
import { until } from '../until.ts'
import { type RedisClusterGroup, redisCluster } from './redis-cluster.ts'
import { redisCommand } from './redis-command.ts'
import { type RedisServerOptions, startRedis } from './redis-server.ts'

export interface RedisProfile extends AsyncDisposable {
  /** What the service connects to. */
  readonly url: string
  /** The same server, with all permissions. */
  readonly ownerUrl: string
  /** The primary; of a cluster, the first. */
  readonly server: EngineServer
  /** Stops all of its servers. */
  stop(): Promise<void>
}

export interface RedisProfiles {
  /** A user with only the keys, channels and commands of one namespace, and without `INFO` and `CONFIG`. */
  readonly 'least-privilege': RedisProfile
  /** A primary and a replica behind one address, like the primary endpoint of a managed service. */
  readonly failover: RedisProfile & {
    /** Promotes the replica and moves the address. Open connections stay on the old primary, which becomes a replica. */
    failOver(): Promise<void>
    /** Open connections stay open for the client and carry nothing any more. New ones work. */
    forgetConnections(): void
  }
  /** A server under `noeviction` whose memory can be declared full. */
  readonly 'memory-full': RedisProfile & {
    /** Sets `maxmemory` below what an empty server uses. */
    fill(): Promise<void>
    free(): Promise<void>
  }
  /** Three primaries, by default each with a replica. */
  readonly cluster: RedisProfile & { readonly cluster: RedisClusterGroup }
  /** Redis 8. Needs the engine `redis8`. */
  readonly newest: RedisProfile
  /** Needs the engine `valkey`. */
  readonly valkey: RedisProfile
}

export interface RedisProfileOptions extends RedisServerOptions {
  /**
   * The namespace that the user of `least-privilege` may use.
   * @defaultValue 'test'
   */
  readonly namespace?: string
}

type Starters = {
  readonly [Name in keyof RedisProfiles]: (
    options: RedisProfileOptions,
  ) => Promise<RedisProfiles[Name]>
}

const start = async (options: RedisServerOptions, engine?: 'redis8' | 'valkey') =>
  startRedis(await freePort(), options, engine)

function toProfile(server: EngineServer, stop = server.stop): RedisProfile {
  return { url: server.url, ownerUrl: server.url, server, stop, [Symbol.asyncDispose]: stop }
}

const starters: Starters = {
  async 'least-privilege'(options) {
    const server = await start(options)
    const patterns = ['holdfast:*', '{holdfast:*', `{${options.namespace ?? 'test'}:*`]
    const rules = [
      ...patterns.flatMap((pattern) => [`~${pattern}`, `&${pattern}`]),
      ...'+@read +@write +@pubsub +@connection -@dangerous +eval +evalsha +time'.split(' '),
    ]
    const login = ['app', 'on', '>secret', 'resetchannels']
    await redisCommand(server.port, 'ACL', 'SETUSER', ...login, ...rules)
    return { ...toProfile(server), url: server.url.replace('//', '//app:secret@') }
  },
  failover: startFailover,
  async 'memory-full'(options) {
    const server = await start(options)
    const limit = async (bytes: string): Promise<void> => {
      await redisCommand(server.port, 'CONFIG', 'SET', 'maxmemory', bytes)
    }
    return { ...toProfile(server), fill: () => limit('1'), free: () => limit('0') }
  },
  async cluster(options) {
    const cluster = await redisCluster({ downAfterMs: 3_000, ...options })
    return { ...toProfile(cluster.servers[0] as EngineServer, cluster.stop), cluster }
  },
  newest: async (options) => toProfile(await start(options, 'redis8')),
  valkey: async (options) => toProfile(await start(options, 'valkey')),
}

/**
 * Starts Redis for tests in a set-up that production has and a default server does not.
 * @example
 * import { redisProfile } from 'holdfast/testing/engines'
 *
 * await using managed = await redisProfile('failover')
 * const node = holdfast({ namespace: 'test', otherwise: redis(managed.url) })
 * await managed.failOver()
 */
export async function redisProfile<Name extends keyof RedisProfiles>(
  name: Name,
  options: RedisProfileOptions = {},
): Promise<RedisProfiles[Name]> {
  if (Object.hasOwn(starters, name)) return starters[name](options)
  throw new Error(
    `no Redis profile is called "${name}"; known: ${Object.keys(starters).join(', ')}`,
  )
}

async function startFailover(options: RedisServerOptions): Promise<RedisProfiles['failover']> {
  let primary = await start(options)
  let replica = await start(options)
  async function follow(): Promise<void> {
    await redisCommand(replica.port, 'REPLICAOF', primary.host, String(primary.port))
    await until('the replica is connected', 60_000, async () =>
      String(await redisCommand(replica.port, 'INFO', 'replication')).includes('link_status:up'),
    )
  }
  await follow()

  const clients = new Set<Socket>()
  const upstreams = new Set<Socket>()
  const proxy = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ host: primary.host, port: primary.port, noDelay: true })
    clients.add(client)
    upstreams.add(upstream)
    client.on('data', (bytes) => upstreams.has(upstream) && upstream.write(bytes))
    upstream.on('data', (bytes) => client.write(bytes))
    client.on('close', () => clients.delete(client) && upstream.destroy())
    upstream.on('close', () => upstreams.delete(upstream) && client.destroy())
    for (const socket of [client, upstream]) socket.on('error', () => {}).unref()
  })
  const port = await freePort()
  await new Promise<void>((resolve) => proxy.listen(port, '127.0.0.1', resolve).unref())

  async function stop(): Promise<void> {
    proxy.close()
    for (const client of clients) client.destroy()
    await Promise.all([primary.stop(), replica.stop()])
  }
  const url = `redis://127.0.0.1:${port}`
  return {
    url,
    ownerUrl: url,
    get server() {
      return primary
    },
    async failOver() {
      // `FAILOVER` pauses writes until the replica has them all, as a planned failover of a managed service does.
      await until('the failover begins', 60_000, () => redisCommand(primary.port, 'FAILOVER'))
      await until('the failover is over', 60_000, async () =>
        /role:slave.*link_status:up.*no-failover/s.test(
          String(await redisCommand(primary.port, 'INFO', 'replication')),
        ),
      )
      ;[primary, replica] = [replica, primary]
    },
    forgetConnections() {
      const forgotten = [...upstreams]
      upstreams.clear()
      for (const upstream of forgotten) upstream.destroy()
    },
    stop,
    [Symbol.asyncDispose]: stop,
  }
}
