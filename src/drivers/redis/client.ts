/**
 * Redis client port: commands, scripts and messages over connections of our own, made from the user's
 * client, which may be ioredis or node-redis.
 *
 * The user's client is not used as it comes: ioredis sends a command again whose answer was lost, so that
 * one `INCR` counts twice and a release that worked is answered with "was not yours". Here a command
 * runs at most once, and an answer that does not come is an `OutcomeUnknownError`.
 */

import { createHash } from 'node:crypto'
import { ClosedError } from '../../errors.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import type { RedisClient, RedisConnectionOptions, RedisListener } from './server/client-types.ts'
import { openCommands } from './server/commands.ts'
import { isFull, isMissingScript } from './server/errors.ts'
import { type Messages, openMessages } from './server/messages.ts'
import { despiteFullMemory } from './server/when-full.ts'

export type {
  IoredisClient,
  NodeRedisClient,
  NodeRedisSentinel,
  RedisClient,
  RedisConnectionOptions,
  RedisListener,
} from './server/client-types.ts'

/** What stores use, on one server or on a Redis Cluster. */
export interface RedisConnection {
  readonly isCluster: boolean
  /** `host:port` of a server in a cluster. */
  readonly address?: string | undefined
  /** In a cluster: the address of the primary that serves this key, as far as is known. */
  addressOf?(key: string): string | undefined
  /** `script` adds it to its keys. The caller of `command` must add it. Channels have none, as in the clients. */
  readonly keyPrefix: string
  /**
   * In a cluster, the second word must be the key.
   * @throws {UnavailableError} it was not sent or was refused. @throws {OutcomeUnknownError} no answer came.
   */
  command(...words: readonly (string | number)[]): Promise<unknown>
  /**
   * Runs a Lua script, by its digest once the server knows it. All keys must share a hash tag. Scripts run in the order of
   * the calls, unless one has to be sent again after a refusal.
   */
  script(
    source: string,
    keys: readonly string[],
    values: readonly (string | number)[],
  ): Promise<unknown>
  /** Uses a second connection, opened by the first call, which reports its own outages. @returns ends it. */
  subscribe(channel: string, listener: RedisListener): Promise<() => void>
  /** A further connection to the same servers, which the caller closes. It connects when it is first used. */
  another(options?: Pick<RedisConnectionOptions, 'blocksMsMax'>): RedisConnection
  /** The servers that take writes now, in the order of their slots. They add no key prefix. */
  primaries(): Promise<readonly RedisConnection[]>
  /** For the background work of the stores. */
  readonly outages: Outages
  close(): void
}

export interface ServerConnection extends RedisConnection {
  /** Closes it once the commands in flight have their answers. */
  drain(): void
}

/** @param related of all connections to this address: what each does when one of them finds a demoted primary. */
export function redisConnection(
  client: RedisClient,
  options: RedisConnectionOptions,
  related: Set<() => void> = new Set(),
): ServerConnection {
  const { address, outages = unreported } = options
  const digests = new Map<string, string>()
  let messages: Messages | undefined
  let closed = false
  const commands = openCommands(client, options, {
    outage: outages(`the connection to Redis${address === undefined ? '' : ` at ${address}`}`),
    opened: () => digests.clear(), // it may reach a server that has restarted
    demoted() {
      for (const one of related) one()
    },
  })
  function reconnect(): void {
    commands.reconnect()
    messages?.reconnect()
  }
  related.add(reconnect)

  const script: RedisConnection['script'] = (source, keys, values) => {
    let words: string[]
    try {
      commands.open()
      words = scriptWords(digests, source, keys, values)
    } catch (error) {
      return Promise.reject(error)
    }
    return commands.send(words, (error) => {
      if (words[0] === 'evalsha' && isMissingScript(error)) {
        digests.delete(source)
        return script(source, keys, values)
      }
      const forced = isFull(error) ? despiteFullMemory(source) : undefined
      return forced === undefined ? Promise.reject(error) : script(forced, keys, values)
    })
  }

  function end(how: () => void): void {
    closed = true
    related.delete(reconnect)
    messages?.end()
    how()
  }

  const connection: ServerConnection = {
    isCluster: false,
    address,
    keyPrefix: '',
    outages,
    command: (...words) => commands.send(words.map(String)),
    script,
    async subscribe(channel, listener) {
      if (closed) throw new ClosedError('the connection to Redis was closed')
      messages ??= openMessages(() => client, options, outages('the pub/sub connection to Redis'))
      return messages.subscribe(channel, listener)
    },
    another: (own) => redisConnection(client, { ...options, ...own }, related),
    primaries: async () => [connection],
    drain: () => end(commands.drain),
    close: () => end(commands.close),
  }
  return connection
}

/** The first call on a link sends the source. The names are in lower case, or ioredis would convert them at each call. */
function scriptWords(
  digests: Map<string, string>,
  source: string,
  keys: readonly string[],
  values: readonly (string | number)[],
): string[] {
  const digest = digests.get(source)
  if (digest === undefined) digests.set(source, createHash('sha1').update(source).digest('hex'))
  const words = [digest === undefined ? 'eval' : 'evalsha', digest ?? source, String(keys.length)]
  for (const key of keys) words.push(key)
  for (const value of values) words.push(String(value))
  return words
}
