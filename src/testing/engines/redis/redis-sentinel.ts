/**
 * A Redis primary with replicas and three Sentinels. A former primary that restarts acts as a primary for up to ten seconds,
 * which gives tests a real split brain.
 */
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { enginePath } from '../availability.ts'
import { type EngineServer, startServer } from '../engine-server.ts'
import { freePort, freePorts } from '../ports.ts'
import { until } from '../until.ts'
import { dataFolder } from '../workspace.ts'
import { parseFields, type RedisReply, redisCommand, redisCommands } from './redis-command.ts'
import { type RedisServerOptions, startRedis } from './redis-server.ts'

export interface RedisSentinelOptions extends RedisServerOptions {
  /** The number of replicas. Default: 2. */
  readonly replicas?: number
  /** How long a primary may be silent before it counts as down. Default: 500. */
  readonly downAfterMs?: number
}

export interface RedisSentinelGroup extends AsyncDisposable {
  /** The master name that clients pass to the Sentinels. */
  readonly name: string
  readonly sentinels: readonly EngineServer[]
  /** The first primary, then its replicas. */
  readonly servers: readonly EngineServer[]
  /** The server that most Sentinels name as the primary. */
  primary(): Promise<EngineServer>
  /**
   * Kills or pauses the primary and waits until the Sentinels agree on a new one that takes writes: about two seconds,
   * eight when their first vote is a tie. `old` may then be restarted or resumed.
   */
  failOver(by?: 'kill' | 'pause'): Promise<{ old: EngineServer; primary: EngineServer }>
  /** Stops all of its servers. */
  stop(): Promise<void>
}

const NAME = 'holdfast'
const SENTINELS = 3
const QUORUM = 2
const WITHIN_MS = 60_000

/** Starts a Redis primary with replicas and three Sentinels, for tests. */
export async function redisSentinel(
  options: RedisSentinelOptions = {},
): Promise<RedisSentinelGroup> {
  const servers = await startReplicated(options.replicas ?? 2, options)
  const sentinels = await startSentinels(servers, options.downAfterMs ?? 500)
  await until('the Sentinels know each other and the replicas', WITHIN_MS, async () => {
    const ready = await Promise.all(sentinels.map(({ port }) => canFailOver(port, servers.length)))
    return ready.every(Boolean)
  })

  const primary = async () => {
    const port = await until('most Sentinels name one primary', WITHIN_MS, () =>
      agreedPrimary(sentinels),
    )
    const match = servers.find((server) => server.port === port)
    if (match === undefined) throw new Error(`port ${port} is none of ours`)
    return match
  }
  const stop = async () => {
    await Promise.all([...sentinels, ...servers].map((server) => server.stop()))
  }
  return {
    name: NAME,
    sentinels,
    servers,
    primary,
    async failOver(by = 'kill') {
      // One Sentinel may still finish the last failover. Without its vote, the other two often tie.
      await until('all Sentinels name one primary', WITHIN_MS, () =>
        agreedPrimary(sentinels, SENTINELS),
      )
      const old = await primary()
      await old[by]()
      const next = await until('a new primary takes writes', WITHIN_MS, async () => {
        const port = await agreedPrimary(sentinels)
        const server = servers.find((candidate) => candidate.port === port)
        if (server === undefined || server === old) return undefined
        return String(await redisCommand(server.port, 'ROLE')).startsWith('master') && server
      })
      return { old, primary: next }
    },
    stop,
    [Symbol.asyncDispose]: stop,
  }
}

async function startReplicated(replicas: number, options: RedisServerOptions) {
  const primary = await startRedis(await freePort(), options)
  const settings = { ...options.settings, replicaof: `127.0.0.1 ${primary.port}` }
  const ports = await freePorts(replicas)
  const others = await Promise.all(ports.map((port) => startRedis(port, { ...options, settings })))
  // A link that is "up" may still buffer for a second; a kill meanwhile would lose acknowledged writes. Only
  // WAIT after a write tells that the replicas have it.
  await until('the replicas have a write', WITHIN_MS, async () => {
    const [, reached] = await redisCommands(
      primary.port,
      ['PUBLISH', 'holdfast-ready', ''],
      ['WAIT', String(replicas), '1000'],
    )
    return reached === replicas
  })
  return [primary, ...others]
}

/**
 * Sentinels discover each other through messages sent every two seconds. To skip that delay, each one's configuration file
 * already lists the others.
 */
async function startSentinels(servers: readonly EngineServer[], downAfterMs: number) {
  const ports = await freePorts(SENTINELS)
  const members = ports.map((port) => ({ port, id: randomBytes(20).toString('hex') }))
  const [primary, ...replicas] = servers
  return Promise.all(
    members.map(({ port, id }) => {
      const folder = dataFolder('sentinel')
      const file = join(folder, 'sentinel.conf') // it rewrites this file
      const lines = [
        `port ${port}`,
        'bind 127.0.0.1',
        `dir ${folder}`,
        `sentinel myid ${id}`,
        `sentinel monitor ${NAME} 127.0.0.1 ${primary?.port} ${QUORUM}`,
        `sentinel down-after-milliseconds ${NAME} ${downAfterMs}`,
        `sentinel failover-timeout ${NAME} 3000`,
        ...replicas.map((replica) => `sentinel known-replica ${NAME} 127.0.0.1 ${replica.port}`),
        ...members
          .filter((other) => other.port !== port)
          .map((other) => `sentinel known-sentinel ${NAME} 127.0.0.1 ${other.port} ${other.id}`),
      ]
      writeFileSync(file, `${lines.join('\n')}\n`)
      return startServer({
        name: 'redis-sentinel',
        url: `redis://127.0.0.1:${port}`,
        port,
        folder,
        file: enginePath('redis'),
        args: [file, '--sentinel'],
        isReady: async () => (await redisCommand(port, 'PING')) === 'PONG',
      })
    }),
  )
}

const asList = (reply: RedisReply | undefined) => (Array.isArray(reply) ? reply : [])

/** Whether this Sentinel has a quorum, and sees all other Sentinels and all replicas connected. */
async function canFailOver(port: number, servers: number): Promise<boolean> {
  const [quorum, others, replicas] = await redisCommands(
    port,
    ['SENTINEL', 'CKQUORUM', NAME],
    ['SENTINEL', 'SENTINELS', NAME],
    ['SENTINEL', 'REPLICAS', NAME],
  )
  const connected = asList(others).filter((other) => parseFields(other).flags === 'sentinel')
  const inSync = asList(replicas).filter((replica) => {
    const { flags, 'master-link-status': link } = parseFields(replica)
    return flags === 'slave' && link === 'ok'
  })
  return (
    String(quorum).startsWith('OK') &&
    connected.length === SENTINELS - 1 &&
    inSync.length === servers - 1
  )
}

/** After a failover the Sentinels disagree for up to a second. */
async function agreedPrimary(
  sentinels: readonly EngineServer[],
  votes = QUORUM,
): Promise<number | undefined> {
  const replies = await Promise.allSettled(
    sentinels.map(({ port }) => redisCommand(port, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', NAME)),
  )
  const ports = replies.map((reply) =>
    reply.status === 'fulfilled' ? Number(asList(reply.value)[1]) : undefined,
  )
  return ports.find(
    (port) => port !== undefined && ports.filter((other) => other === port).length >= votes,
  )
}
