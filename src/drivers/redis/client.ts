/**
 * Redis client port: commands, scripts and messages over connections of our own, made from the user's
 * client, which may be ioredis or node-redis.
 *
 * The user's client is not used as it comes: ioredis sends a command again whose answer was lost, so that
 * one `INCR` counts twice and a release that worked is answered with "was not yours". Here a command
 * leaves at most once, and an answer that does not come is an `OutcomeUnknownError`.
 */

import { createHash } from 'node:crypto'
import { ClosedError } from '../../errors.ts'
import type { Timer } from '../../runtime/clock.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import { processHold } from '../shared/connection/process-hold.ts'
import type { RedisClient, RedisConnectionOptions, RedisListener } from './server/client-types.ts'
import { isMissingScript, redisError } from './server/errors.ts'
import { type Link, openLink } from './server/link.ts'
import { type Messages, openMessages } from './server/messages.ts'

export type {
  IoredisClient,
  NodeRedisClient,
  NodeRedisSentinel,
  RedisClient,
  RedisConnectionOptions,
  RedisListener,
} from './server/client-types.ts'

export interface RedisConnection {
  /** @throws {UnavailableError} it was not sent or was refused. @throws {OutcomeUnknownError} no answer came. */
  command(...words: readonly (string | number)[]): Promise<unknown>
  /** Runs a Lua script, by its digest once the server knows it. Scripts run in the order of the calls, unless the server has dropped one. */
  script(
    source: string,
    keys: readonly string[],
    values: readonly (string | number)[],
  ): Promise<unknown>
  /** Uses a second connection, opened by the first call, which reports its own outages. @returns ends it. */
  subscribe(channel: string, listener: RedisListener): Promise<() => void>
  /** For the background work of the stores. */
  readonly outages: Outages
  close(): void
}

export function redisConnection(
  client: RedisClient,
  options: RedisConnectionOptions,
): RedisConnection {
  const { timers, silentMsMax = 5_000, outages = unreported } = options
  const hold = processHold(timers)
  const digests = new Map<string, string>()
  let commands: Link | undefined
  let messages: Messages | undefined
  let closed = false
  let inFlight = 0
  let answers = 0
  let watch: Timer | undefined

  /** A stopped server keeps its connections open, so silence is the only sign. */
  function watchSilence(): void {
    if (watch || inFlight === 0) return
    const before = answers
    const look = () => {
      watch = undefined
      if (inFlight > 0 && answers === before) {
        commands?.end()
        commands = undefined
      } else watchSilence()
    }
    watch = timers.schedule(silentMsMax, look, { background: true })
  }

  function currentLink(): Link {
    if (closed) throw new ClosedError('the connection to Redis was closed')
    if (commands === undefined || commands.isOver()) {
      commands?.end()
      commands = openLink(client, options)
      digests.clear() // it may reach a server that has restarted
    }
    return commands
  }

  async function command(...words: readonly (string | number)[]): Promise<unknown> {
    const link = currentLink()
    if (!link.isReady()) await link.ready()
    inFlight += 1
    hold.begin()
    watchSilence()
    try {
      return await link.send(words.map(String))
    } catch (error) {
      throw redisError(error)
    } finally {
      inFlight -= 1
      hold.end()
      answers += 1
    }
  }

  return {
    command,
    outages,
    async script(source, keys, values) {
      currentLink()
      const digest = digests.get(source)
      const rest = [keys.length, ...keys, ...values]
      if (digest !== undefined) {
        try {
          return await command('EVALSHA', digest, ...rest)
        } catch (error) {
          if (!isMissingScript(error)) throw error
        }
      }
      digests.set(source, createHash('sha1').update(source).digest('hex'))
      return command('EVAL', source, ...rest)
    },
    async subscribe(channel, listener) {
      if (closed) throw new ClosedError('the connection to Redis was closed')
      messages ??= openMessages(client, options, outages('the pub/sub connection to Redis'))
      return messages.subscribe(channel, listener)
    },
    close() {
      closed = true
      watch?.cancel()
      commands?.end()
      messages?.end()
    },
  }
}
