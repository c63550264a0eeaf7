/**
 * A Redis Cluster: primaries that share the slots, each with a replica that takes over by itself. Needs Redis 7.
 */
import { Buffer } from 'node:buffer'
import { requireInteger } from '../../../core/options/arguments.ts'
import type { EngineServer } from '../engine-server.ts'
import { freePorts } from '../ports.ts'
import { until, untilOne } from '../until.ts'
import { redisCommand } from './redis-command.ts'
import { type RedisServerOptions, startRedis } from './redis-server.ts'

export interface RedisClusterOptions extends RedisServerOptions {
  /** 1 to 16. Default: 3. */
  readonly primaries?: number
  /** The number of replicas per primary. Default: 1. */
  readonly replicas?: 0 | 1
  /** How long a primary may be silent before it counts as down. Default: 15_000, as Redis has it. */
  readonly downAfterMs?: number
  /** Which server program runs. Default: `redis`. */
  readonly engine?: 'redis' | 'redis8' | 'valkey'
}

export interface RedisClusterGroup extends AsyncDisposable {
  /** The first primaries, then their replicas in the same order. */
  readonly servers: readonly EngineServer[]
  /** The primary that serves the key. After a kill it waits until a replica has taken over. */
  primaryOf(key: string): Promise<EngineServer>
  /**
   * Migrates the slot of the key to another primary, as `redis-cli --cluster reshard` does.
   * @param midway runs after the first key has moved, while the slot is on both servers.
   */
  moveSlot(key: string, midway?: () => Promise<void>): Promise<void>
  /** Waits until every server says that all slots are served, as after a restart. */
  whole(): Promise<void>
  /** Stops all of its servers. */
  stop(): Promise<void>
}

const SLOTS = 16_384
const WITHIN_MS = 60_000

const cluster = async ({ port }: EngineServer, words: string): Promise<string> =>
  String(await redisCommand(port, 'CLUSTER', ...words.split(' ')))

/** Starts a Redis Cluster for tests: by default three primaries, each with a replica. Needs Redis 7. */
export async function redisCluster(options: RedisClusterOptions = {}): Promise<RedisClusterGroup> {
  const { primaries = 3, replicas = 1, downAfterMs = 15_000 } = options
  requireInteger('primaries', primaries, 1, 16)
  const firstSlot = (index: number): number => Math.round((index * SLOTS) / primaries)
  const servers: EngineServer[] = []
  for (let index = 0; index < primaries * (1 + replicas); index += 1) {
    const [port = 0, busPort] = await freePorts(2)
    const settings = {
      'cluster-enabled': 'yes',
      'cluster-port': String(busPort),
      'cluster-node-timeout': String(downAfterMs),
      // `CLUSTER SLOTS` leaves a replica out until something has reached it.
      'repl-ping-replica-period': '1',
      ...options.settings,
    }
    const server = await startRedis(port, { ...options, settings }, options.engine)
    await cluster(server, `SET-CONFIG-EPOCH ${index + 1}`)
    if (index < primaries)
      await cluster(server, `ADDSLOTSRANGE ${firstSlot(index)} ${firstSlot(index + 1) - 1}`)
    for (const earlier of servers) await cluster(earlier, `MEET 127.0.0.1 ${port} ${busPort}`)
    servers.push(server)
  }
  for (const [index, replica] of servers.slice(primaries).entries()) {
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
  const primaryOf = (key: string): Promise<EngineServer> =>
    untilOne(`a primary serves ${key}`, servers, ({ port }) =>
      redisCommand(port, 'EXISTS', key).then(() => true),
    )
  await whole()
  return {
    servers,
    primaryOf,
    async moveSlot(key, midway) {
      const source = await primaryOf(key)
      const slot = String(await redisCommand(source.port, 'CLUSTER', 'KEYSLOT', key))
      const ranges = (await redisCommand(source.port, 'CLUSTER', 'SLOTS')) as SlotRange[]
      const others = servers.filter(
        (server) => server !== source && ranges.some(([, , [, port]]) => port === server.port),
      )
      await migrateSlot(slot, source, others, midway)
    },
    whole,
    stop,
    [Symbol.asyncDispose]: stop,
  }
}

type SlotRange = [first: number, last: number, primary: [host: string, port: number]]

/** @param others the other primaries; the first gets the slot. */
async function migrateSlot(
  slot: string,
  source: EngineServer,
  others: readonly EngineServer[],
  midway: (() => Promise<void>) | undefined,
): Promise<void> {
  const target = others[0] as EngineServer
  const targetId = await cluster(target, 'MYID')
  await cluster(target, `SETSLOT ${slot} IMPORTING ${await cluster(source, 'MYID')}`)
  await cluster(source, `SETSLOT ${slot} MIGRATING ${targetId}`)
  async function moveKeys(count: string): Promise<number> {
    const listed = await redisCommand(source.port, 'CLUSTER', 'GETKEYSINSLOT', slot, count)
    const keys = (listed as string[]).map((key) => Buffer.from(key, 'latin1').toString())
    const to = [target.host, String(target.port), '', '0', String(WITHIN_MS)]
    if (keys.length > 0) await redisCommand(source.port, 'MIGRATE', ...to, 'KEYS', ...keys)
    return keys.length
  }
  await moveKeys('1')
  await midway?.()
  while ((await moveKeys('10')) > 0);
  for (const server of [target, source, ...others.slice(1)]) {
    await cluster(server, `SETSLOT ${slot} NODE ${targetId}`)
  }
}
