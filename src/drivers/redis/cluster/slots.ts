/**
 * The slot map of a Redis Cluster, which says which primary serves a key. The map may be stale. A server refuses keys that it
 * does not own, and the map is then refreshed.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { ClosedError, ConfigurationError, UnavailableError } from '../../../errors.ts'
import { subscribers } from '../../../runtime/notifier.ts'
import {
  type RedisClient,
  type RedisConnectionOptions,
  redisConnection,
  type ServerConnection,
} from '../client.ts'
import { type ClusterEntry, clientAt, seedClient } from './clients.ts'

export interface ClusterServer {
  /** `host:port`, as the server announces it. */
  readonly address: string
  readonly client: RedisClient
}

export interface SlotMap {
  /** Returns `undefined` if the map has not been loaded, or if no server has the slot. */
  primaryOf(key: string): ClusterServer | undefined
  /** Returns the primaries in slot order. */
  primaries(): readonly ClusterServer[]
  /** Whether it serves slots, or is a replica of a server that does. */
  has(server: ClusterServer): boolean
  /** The shared connection to a server of the map. */
  connectionTo(server: ClusterServer): ServerConnection
  /**
   * Reloads the map. Concurrent callers share one request.
   * @throws {UnavailableError | ConfigurationError}
   */
  refresh(): Promise<void>
  /**
   * Calls the listener after each refresh.
   * @returns a function that removes it.
   */
  onRefresh(listener: () => void): () => void
  close(): void
}

/** An entry of the `CLUSTER SLOTS` reply. The first server is the primary. */
type SlotRange = [first: number, last: number, ...servers: [host: string, port: number][]]

const slotCount = 16_384
/** How many servers a refresh queries at once. Refreshes rotate through the servers, so one stale view does not persist. */
const askedEach = 3
const encoder = new TextEncoder()

/** CRC-16/XMODEM of the text in UTF-8. */
export function checksumOf(text: string): number {
  let sum = 0
  for (const byte of encoder.encode(text)) {
    sum ^= byte << 8
    for (let bit = 0; bit < 8; bit += 1) sum = ((sum << 1) ^ (sum & 0x8000 ? 0x1021 : 0)) & 0xffff
  }
  return sum
}

export const hashTagOf = (key: string): string | undefined => /^[^{]*\{([^}]+)\}/.exec(key)?.[1]

export const slotOf = (key: string): number => checksumOf(hashTagOf(key) ?? key) % slotCount

/** A set of connections to the servers of a cluster, each opened on first use. */
export function serverConnections(options: RedisConnectionOptions): {
  to(server: ClusterServer): ServerConnection
  keepOnly(isWanted: (server: ClusterServer) => boolean): void
  close(): void
} {
  const connections = new Map<ClusterServer, ServerConnection>()
  let isClosed = false
  return {
    to(server) {
      if (isClosed) throw new ClosedError('the connection to Redis was closed')
      const { address, client } = server
      const found = connections.get(server) ?? redisConnection(client, { ...options, address })
      connections.set(server, found)
      return found
    },
    keepOnly(isWanted) {
      for (const [server, connection] of connections) {
        if (isWanted(server)) continue
        connections.delete(server)
        connection.drain()
      }
    },
    close() {
      isClosed = true
      for (const connection of connections.values()) connection.close()
    },
  }
}

export function slotMap(entry: ClusterEntry, options: RedisConnectionOptions): SlotMap {
  const connections = serverConnections(options)
  const refreshed = subscribers()
  const owners = new Array<ClusterServer | undefined>(slotCount).fill(undefined)
  let servers = new Map<string, ClusterServer>()
  let primaries: readonly ClusterServer[] = []
  let seed: Awaited<ReturnType<typeof seedClient>>
  let reading: Promise<void> | undefined
  let readings = 0
  let isClosed = false
  const has = (server: ClusterServer): boolean => servers.get(server.address) === server

  function askKnown(): Promise<unknown> {
    const all = [...servers.values()]
    readings += 1
    const first = readings % all.length
    const asked = [...all, ...all].slice(first, first + askedEach)
    return Promise.any(
      asked.map(async (server) => {
        const listed = await connections.to(server).command('CLUSTER', 'SLOTS')
        if ((listed as SlotRange[]).length > 0) return listed
        throw new UnavailableError(`${server.address} has left the cluster`)
      }),
    )
  }

  async function askSeed(): Promise<unknown> {
    if (isClosed) return []
    seed = await seedClient(entry, options.timers)
    const connection = redisConnection(seed, { timers: options.timers })
    try {
      return await connection.command('CLUSTER', 'SLOTS')
    } catch (cause) {
      if (cause instanceof ConfigurationError) throw cause
      throw new UnavailableError(
        `the Redis Cluster did not name its servers: ${errorMessage(cause)}`,
        { cause },
      )
    } finally {
      connection.close()
    }
  }

  async function read(): Promise<void> {
    const listed = (await (servers.size > 0 ? askKnown().catch(askSeed) : askSeed())) as SlotRange[]
    if (isClosed) throw new ClosedError('the connection to Redis was closed')
    const before = servers
    servers = new Map()
    const serverAt = ([host, port]: [string, number]): ClusterServer => {
      const address = `${host}:${port}`
      const known = servers.get(address) ?? before.get(address)
      const server = known ?? { address, client: clientAt(entry, seed, { host, port }) }
      servers.set(address, server)
      return server
    }
    owners.fill(undefined)
    for (const [first, last, ...addresses] of listed) {
      owners.fill(addresses.map(serverAt)[0], first, last + 1)
    }
    primaries = [...new Set(owners)].filter((server) => server !== undefined)
    connections.keepOnly(has)
    refreshed.notify()
  }

  return {
    primaryOf: (key) => owners[slotOf(key)],
    primaries: () => primaries,
    has,
    connectionTo: connections.to,
    refresh() {
      reading ??= read().finally(() => {
        reading = undefined
      })
      return reading
    },
    onRefresh: refreshed.add,
    close() {
      isClosed = true
      connections.close()
    },
  }
}
