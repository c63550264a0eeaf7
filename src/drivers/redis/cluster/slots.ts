/**
 * Slot map of a Redis Cluster: which primary serves a key, and one connection to each server. The map is only a guess. A
 * server refuses keys that are not its own, and then the map is read again.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { ClosedError, UnavailableError } from '../../../errors.ts'
import { type RedisConnection, type RedisConnectionOptions, redisConnection } from '../client.ts'
import { clientAt, type RedisClusterClient, seedClient } from './clients.ts'

export interface SlotMap {
  /** `undefined`: the map was never read, or nobody serves the slot. */
  primaryOf(key: string): RedisConnection | undefined
  /** In the order of their slots. */
  primaries(): readonly RedisConnection[]
  /** Reads the map again; callers at the same time share one reading. @throws {UnavailableError | ConfigurationError} */
  refresh(): Promise<void>
  close(): void
}

/** A line of `CLUSTER SLOTS`; the first server is the primary. */
type SlotRange = [first: number, last: number, ...servers: [host: string, port: number][]]

/** Servers asked for the map at once. Each reading begins with the next ones, so an old view does not last. */
const askedEach = 3
const encoder = new TextEncoder()

/** CRC-16/XMODEM of the key's hash tag, or of the key if it has none, modulo 16,384. */
export function slotOf(key: string): number {
  const tag = /^[^{]*\{([^}]+)\}/.exec(key)?.[1] ?? key
  let sum = 0
  for (const byte of encoder.encode(tag)) {
    sum ^= byte << 8
    for (let bit = 0; bit < 8; bit += 1) sum = ((sum << 1) ^ (sum & 0x8000 ? 0x1021 : 0)) & 0xffff
  }
  return sum % 16_384
}

export function slotMap(cluster: RedisClusterClient, options: RedisConnectionOptions): SlotMap {
  let servers = new Map<string, RedisConnection>()
  let ranges: { first: number; last: number; primary: RedisConnection | undefined }[] = []
  let seed: Awaited<ReturnType<typeof seedClient>>
  let reading: Promise<void> | undefined
  let readings = 0
  let isClosed = false

  function askKnown(): Promise<unknown> {
    const all = [...servers.values()]
    readings += 1
    const first = readings % all.length
    const asked = [...all, ...all].slice(first, first + askedEach)
    return Promise.any(asked.map((server) => server.command('CLUSTER', 'SLOTS')))
  }

  async function askSeed(): Promise<unknown> {
    if (isClosed) return []
    seed = await seedClient(cluster, options.timers)
    const connection = redisConnection(seed, options)
    try {
      return await connection.command('CLUSTER', 'SLOTS')
    } catch (cause) {
      throw new UnavailableError(
        `the Redis Cluster did not name its servers: ${errorMessage(cause)}`,
        { cause },
      )
    } finally {
      connection.close()
    }
  }

  async function read(): Promise<void> {
    const listed = (await askKnown().catch(askSeed)) as SlotRange[]
    if (isClosed) throw new ClosedError('the connection to Redis was closed')
    const before = servers
    servers = new Map()
    const connect = ([host, port]: [string, number]): RedisConnection => {
      const name = `${host}:${port}`
      const known = servers.get(name) ?? before.get(name)
      const server = known ?? redisConnection(clientAt(cluster, seed, { host, port }), options)
      servers.set(name, server)
      return server
    }
    ranges = listed
      .map(([first, last, ...addresses]) => ({ first, last, primary: addresses.map(connect)[0] }))
      .sort((one, other) => one.first - other.first)
    for (const [name, server] of before) if (!servers.has(name)) server.close()
  }

  return {
    primaryOf(key) {
      const slot = slotOf(key)
      return ranges.find(({ first, last }) => first <= slot && slot <= last)?.primary
    },
    primaries: () => [...new Set(ranges.flatMap(({ primary }) => primary ?? []))],
    refresh() {
      reading ??= read().finally(() => {
        reading = undefined
      })
      return reading
    },
    close() {
      isClosed = true
      for (const server of servers.values()) server.close()
    },
  }
}
