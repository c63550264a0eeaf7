/**
 * A Redis Cluster: three primaries that share the slots, each with a replica that takes over by itself. Needs Redis 7.
 */
import type { EngineServer } from '../engine-server.ts'
import { freePorts } from '../ports.ts'
import { until, untilOne } from '../until.ts'
import { redisCommand } from './redis-command.ts'
import { type RedisServerOptions, startRedis } from './redis-server.ts'

export interface RedisClusterOptions extends RedisServerOptions {
  /** Of each primary. Default: 1. */
  readonly replicas?: 0 | 1
  /** How long a primary may be silent before it counts as down. Default: 15_000, as Redis has it. */
  readonly downAfterMs?: number
}

export interface RedisClusterGroup extends AsyncDisposable {
  /** The first three primaries, then their replicas in the same order. */
  readonly servers: readonly EngineServer[]
  /** The primary that serves the key. After a kill it waits until a replica has taken over. */
  primaryOf(key: string): Promise<EngineServer>
  /** Waits until every server says that all slots are served, as after a restart. */
  whole(): Promise<void>
  stop(): Promise<void>
}

const SLOT_RANGES = ['0 5460', '5461 10922', '10923 16383']
const WITHIN_MS = 60_000

const cluster = async ({ port }: EngineServer, words: string): Promise<string> =>
  String(await redisCommand(port, 'CLUSTER', ...words.split(' ')))

/** Starts a Redis Cluster for tests: three primaries, each with a replica. Needs Redis 7. */
export async function redisCluster(options: RedisClusterOptions = {}): Promise<RedisClusterGroup> {
  const { replicas = 1, downAfterMs = 15_000 } = options
  const servers: EngineServer[] = []
  for (let index = 0; index < SLOT_RANGES.length * (1 + replicas); index += 1) {
    const [port = 0, busPort] = await freePorts(2)
    const settings = {
      'cluster-enabled': 'yes',
      'cluster-port': String(busPort),
      'cluster-node-timeout': String(downAfterMs),
      // `CLUSTER SLOTS` leaves a replica out until something has reached it.
      'repl-ping-replica-period': '1',
      ...options.settings,
    }
    const server = await startRedis(port, { ...options, settings })
    await cluster(server, `SET-CONFIG-EPOCH ${index + 1}`)
    if (SLOT_RANGES[index]) await cluster(server, `ADDSLOTSRANGE ${SLOT_RANGES[index]}`)
    for (const earlier of servers) await cluster(earlier, `MEET 127.0.0.1 ${port} ${busPort}`)
    servers.push(server)
  }
  for (const [index, replica] of servers.slice(SLOT_RANGES.length).entries()) {
    const id = await cluster(servers[index] as EngineServer, 'MYID')
    await until('a replica knows its primary', WITHIN_MS, () => cluster(replica, `REPLICATE ${id}`))
  }

  async function whole(): Promise<void> {
    for (const server of servers) {
      await until('the cluster is whole', WITHIN_MS, async () => {
        const listed = (await cluster(server, 'SLOTS')).split(',')
        if (!servers.every(({ port }) => listed.includes(String(port)))) return false
        return (await cluster(server, 'INFO')).includes('cluster_state:ok')
      })
    }
  }
  const stop = async () => {
    await Promise.all(servers.map((server) => server.stop()))
  }
  await whole()
  return {
    servers,
    primaryOf: (key) =>
      untilOne(`a primary serves ${key}`, servers, ({ port }) =>
        redisCommand(port, 'EXISTS', key).then(() => true),
      ),
    whole,
    stop,
    [Symbol.asyncDispose]: stop,
  }
}
