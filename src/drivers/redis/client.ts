/**
 * The driver's connection to Redis, for commands, scripts and pub/sub. It is duplicated from the user's ioredis or node-redis
 * client.
 *
 * The user's client is not used directly, because ioredis resends a command whose reply was lost. One `INCR` could then count
 * twice, and a successful release could report that the lock was not held. Here a command runs at most once, and a missing
 * reply is an `OutcomeUnknownError`.
 */

import { createHash } from 'node:crypto'
import { ClosedError } from '../../core/errors/errors.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import { sentinelLinks } from './sentinel/primary-link.ts'
import { isSentinelClient } from './sentinel/settings.ts'
import type {
  RedisClient,
  RedisConnectionOptions,
  RedisListener,
  ServerClient,
} from './server/client-types.ts'
import { createCommandSender } from './server/command-sender.ts'
import { isMissingScript, isOutOfMemory } from './server/errors.ts'
import type { LinkTarget } from './server/link.ts'
import { toForcedScript } from './server/out-of-memory.ts'
import { Subscriber } from './server/subscriber.ts'

export type {
  IoredisClient,
  NodeRedisClient,
  NodeRedisSentinel,
  RedisClient,
  RedisConnectionOptions,
  RedisListener,
  ServerClient,
} from './server/client-types.ts'

/** The connection that the stores use, to a single server or a Redis Cluster. */
export interface RedisConnection {
  readonly isCluster: boolean
  /** `host:port` of a server in a cluster. */
  readonly address?: string | undefined
  /** In a cluster: the address of the primary that serves this key, as far as is known. */
  addressOf?(key: string): string | undefined
  /** In a cluster: the addresses of the primaries, as far as they are known. */
  addresses?(): readonly string[]
  /**
   * `script` adds this prefix to its keys, but the caller of `command` must add it. As in the clients, channels have no
   * prefix.
   */
  readonly keyPrefix: string
  /**
   * In a cluster, the key must directly follow the command name.
   * @throws {UnavailableError} if the command was not sent, or was refused.
   * @throws {OutcomeUnknownError} if no reply arrived.
   */
  command(...args: readonly (string | number)[]): Promise<unknown>
  /**
   * Runs a Lua script, by its digest once the server knows it. All keys must share a hash tag. Scripts run in the order of
   * the calls, unless one has to be sent again after a refusal.
   */
  script(
    source: string,
    keys: readonly string[],
    values: readonly (string | number)[],
  ): Promise<unknown>
  /**
   * Subscribes on a second connection, which the first call opens and which reports its own outages.
   * @returns a function that unsubscribes.
   */
  subscribe(channel: string, listener: RedisListener): Promise<() => void>
  /** In a cluster: subscribes to a shard channel, on the primary that serves it now. */
  subscribeToShard?: RedisConnection['subscribe']
  /** Creates another connection to the same servers. It connects on first use, and the caller must close it. */
  duplicate(options?: Pick<RedisConnectionOptions, 'blocksMsMax'>): RedisConnection
  /** Returns connections to the current primaries, in slot order. They add no key prefix. */
  primaries(): Promise<readonly RedisConnection[]>
  /** Reports failures of the stores' background work. */
  readonly outages: Outages
  close(): void
}

export interface ServerConnection extends RedisConnection {
  /** Closes the connection once the commands in flight have their replies. */
  drain(): void
}

export function createRedisConnection(
  client: RedisClient,
  options: RedisConnectionOptions,
): ServerConnection {
  const target = isSentinelClient(client)
    ? sentinelLinks(client, options)
    : (client as ServerClient)
  return connectTo(target, options, new Set())
}

/** @param reconnectCallbacks shared by all connections to this address, so that all reconnect when one finds a demoted primary. */
function connectTo(
  client: LinkTarget,
  options: RedisConnectionOptions,
  reconnectCallbacks: Set<() => void>,
): ServerConnection {
  const releaseSource = 'retain' in client ? client.retain() : undefined
  const { address, outages = unreported } = options
  const digests = new Map<string, string>()
  let subscriber: Subscriber | undefined
  let isClosed = false
  const commands = createCommandSender(client, options, {
    outage: outages(`the connection to Redis${address === undefined ? '' : ` at ${address}`}`),
    onOpen: () => digests.clear(), // The server may have restarted and lost its scripts.
    onDemoted() {
      for (const callback of reconnectCallbacks) callback()
    },
  })
  function reconnect(): void {
    commands.reconnect()
    subscriber?.reconnect()
  }
  reconnectCallbacks.add(reconnect)

  const script: RedisConnection['script'] = (source, keys, values) => {
    let args: string[]
    try {
      commands.open()
      args = buildScriptCommand(digests, source, keys, values)
    } catch (error) {
      return Promise.reject(error)
    }
    return commands.send(args, (error) => {
      if (args[0] === 'evalsha' && isMissingScript(error)) {
        digests.delete(source)
        return script(source, keys, values)
      }
      const forcedSource = isOutOfMemory(error) ? toForcedScript(source) : undefined
      return forcedSource === undefined ? Promise.reject(error) : script(forcedSource, keys, values)
    })
  }

  function end(closeCommands: () => void): void {
    isClosed = true
    reconnectCallbacks.delete(reconnect)
    subscriber?.end()
    closeCommands()
    releaseSource?.()
  }

  const connection: ServerConnection = {
    isCluster: false,
    address,
    keyPrefix: '',
    outages,
    command: (...args) => commands.send(args.map(String)),
    script,
    async subscribe(channel, listener) {
      if (isClosed) throw new ClosedError('the connection to Redis was closed')
      subscriber ??= new Subscriber(
        () => client,
        options,
        outages('the pub/sub connection to Redis'),
      )
      return subscriber.subscribe(channel, listener)
    },
    duplicate: (overrides) => connectTo(client, { ...options, ...overrides }, reconnectCallbacks),
    primaries: async () => [connection],
    drain: () => end(commands.drain),
    close: () => end(commands.close),
  }
  return connection
}

/**
 * The first call on a connection sends the source. Command names are in lower case, or ioredis would convert them on each
 * call.
 */
function buildScriptCommand(
  digests: Map<string, string>,
  source: string,
  keys: readonly string[],
  values: readonly (string | number)[],
): string[] {
  const digest = digests.get(source)
  if (digest === undefined) digests.set(source, createHash('sha1').update(source).digest('hex'))
  const args = [digest === undefined ? 'eval' : 'evalsha', digest ?? source, String(keys.length)]
  for (const key of keys) args.push(key)
  for (const value of values) args.push(String(value))
  return args
}
