/**
 * The slot map of a Redis Cluster, which says which primary serves a key. The map may be stale. A server refuses keys that it
 * does not own, and the map is then refreshed.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ClosedError, ConfigurationError, UnavailableError } from '../../../core/errors/errors.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import {
  createRedisConnection,
  type RedisConnectionOptions,
  type ServerClient,
  type ServerConnection,
} from '../client.ts'
import { type ClusterEntry, createClientFor, findSeedClient } from './clients.ts'

export interface ClusterServer {
  /** `host:port`, as the server announces it. */
  readonly address: string
  readonly client: ServerClient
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
const serversPerRefresh = 3
const encoder = new TextEncoder()

/** CRC-16/XMODEM of the text in UTF-8. */
export function crc16(text: string): number {
  let sum = 0
  for (const byte of encoder.encode(text)) {
    sum ^= byte << 8
    for (let bit = 0; bit < 8; bit += 1) sum = ((sum << 1) ^ (sum & 0x8000 ? 0x1021 : 0)) & 0xffff
  }
  return sum
}

export const hashTagOf = (key: string): string | undefined => /^[^{]*\{([^}]+)\}/.exec(key)?.[1]

export const slotOf = (key: string): number => crc16(hashTagOf(key) ?? key) % slotCount

/** A set of connections to the servers of a cluster, each opened on first use. */
export function createServerConnections(options: RedisConnectionOptions): {
  get(server: ClusterServer): ServerConnection
  keepOnly(isWanted: (server: ClusterServer) => boolean): void
  close(): void
} {
  const connections = new Map<ClusterServer, ServerConnection>()
  let isClosed = false
  return {
    get(server) {
      if (isClosed) throw new ClosedError('the connection to Redis was closed')
      const { address, client } = server
      const connection =
        connections.get(server) ?? createRedisConnection(client, { ...options, address })
      connections.set(server, connection)
      return connection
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

export function createSlotMap(entry: ClusterEntry, options: RedisConnectionOptions): SlotMap {
  const connections = createServerConnections(options)
  const refreshListeners = subscribers()
  const owners = new Array<ClusterServer | undefined>(slotCount).fill(undefined)
  let servers = new Map<string, ClusterServer>()
  let primaries: readonly ClusterServer[] = []
  let seed: Awaited<ReturnType<typeof findSeedClient>>
  let pendingRefresh: Promise<void> | undefined
  let refreshCount = 0
  let isClosed = false
  const has = (server: ClusterServer): boolean => servers.get(server.address) === server

  function queryKnownServers(): Promise<unknown> {
    const all = [...servers.values()]
    refreshCount += 1
    const first = refreshCount % all.length
    const targets = [...all, ...all].slice(first, first + serversPerRefresh)
    return Promise.any(
      targets.map(async (server) => {
        const ranges = await connections.get(server).command('CLUSTER', 'SLOTS')
        if ((ranges as SlotRange[]).length > 0) return ranges
        throw new UnavailableError(`${server.address} has left the cluster`)
      }),
    )
  }

  async function querySeed(): Promise<unknown> {
    if (isClosed) return []
    seed = await findSeedClient(entry, options.timers)
    const connection = createRedisConnection(seed, { timers: options.timers })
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

  async function loadSlots(): Promise<void> {
    const ranges = (await (servers.size > 0
      ? queryKnownServers().catch(querySeed)
      : querySeed())) as SlotRange[]
    if (isClosed) throw new ClosedError('the connection to Redis was closed')
    const previousServers = servers
    servers = new Map()
    const getServer = ([host, port]: [string, number]): ClusterServer => {
      const address = `${host}:${port}`
      const existing = servers.get(address) ?? previousServers.get(address)
      const server = existing ?? { address, client: createClientFor(entry, seed, { host, port }) }
      servers.set(address, server)
      return server
    }
    owners.fill(undefined)
    for (const [first, last, ...addresses] of ranges) {
      owners.fill(addresses.map(getServer)[0], first, last + 1)
    }
    primaries = [...new Set(owners)].filter((server) => server !== undefined)
    connections.keepOnly(has)
    refreshListeners.notify()
  }

  return {
    primaryOf: (key) => owners[slotOf(key)],
    primaries: () => primaries,
    has,
    connectionTo: connections.get,
    refresh() {
      pendingRefresh ??= loadSlots().finally(() => {
        pendingRefresh = undefined
      })
      return pendingRefresh
    },
    onRefresh: refreshListeners.add,
    close() {
      isClosed = true
      connections.close()
    },
  }
}
