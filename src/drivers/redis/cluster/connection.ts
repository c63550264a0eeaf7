/**
 * Routing in a Redis Cluster: a script goes to the primary of its first key. It is sent again only if a server has
 * refused it or none got it, so it runs at most once, as on a single server.
 *
 * `ASK` is not followed: while a slot moves, the keys of one name can lie on two servers. Calls wait for the move's end.
 */

import { ClosedError, outcomeOf, UnavailableError } from '../../../errors.ts'
import type { Timer } from '../../../runtime/clock.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { unreported } from '../../shared/connection/outages.ts'
import type { RedisConnection, RedisConnectionOptions, RedisListener } from '../client.ts'
import { isRedirect } from '../server/errors.ts'
import type { RedisClusterClient } from './clients.ts'
import { slotMap } from './slots.ts'

/** All keys of one script must share a slot. */
export interface ClusterConnection extends Omit<RedisConnection, 'command'> {
  /** As the cluster names them now, in the order of their slots. */
  primaries(): Promise<readonly RedisConnection[]>
}

/** Together about a second. */
const redirectsMax = 10
const redirectPauseMs = 25
/** A subscriber sends nothing, so only a question shows that its server is gone. */
const subscriptionCheckMs = 5_000

export function clusterConnection(
  client: RedisClusterClient,
  options: RedisConnectionOptions,
): ClusterConnection {
  const { timers } = options
  const slots = slotMap(client, options)
  let isClosed = false

  async function atPrimary<Answer>(
    key: string,
    ask: (primary: RedisConnection) => Promise<Answer>,
  ): Promise<Answer> {
    let cause: unknown
    for (let redirects = 0; redirects < redirectsMax; redirects += 1) {
      if (isClosed) throw new ClosedError('the connection to Redis was closed')
      const primary = slots.primaryOf(key)
      try {
        if (primary) return await ask(primary)
      } catch (error) {
        cause = error
        if (!isRedirect(error) && outcomeOf(error) !== 'not-applied') {
          // The next call is to find the new primary, if there is one.
          if (outcomeOf(error) === 'unknown') slots.refresh().catch(() => {})
          throw error
        }
      }
      await sleep(timers, redirects * redirectPauseMs)
      await slots.refresh()
      if (primary && !isRedirect(cause) && slots.primaryOf(key) === primary) throw cause
    }
    const message =
      'no server of the Redis Cluster takes the key: its slot moves, or has no primary'
    throw new UnavailableError(message, { cause })
  }

  /** A cluster sends each message to all its servers, so any of them will do. */
  async function subscribe(channel: string, listener: RedisListener): Promise<() => void> {
    const listenAt = async (server: RedisConnection) => ({
      server,
      end: await server.subscribe(channel, listener),
    })
    let current = await atPrimary(channel, listenAt)
    let isEnded = false
    let timer: Timer | undefined
    async function follow(server: RedisConnection): Promise<void> {
      await server.command('EXISTS', channel)
      if (server === current.server) return
      const next = await listenAt(server)
      current.end()
      current = next
      if (isEnded) next.end()
      else listener.missed?.()
    }
    function checkLater(): void {
      if (isClosed || isEnded) return
      const check = () => void atPrimary(channel, follow).then(checkLater, checkLater)
      timer = timers.schedule(subscriptionCheckMs, check, { background: true })
    }
    checkLater()
    return () => {
      isEnded = true
      timer?.cancel()
      current.end()
    }
  }

  return {
    script: (source, keys, values) =>
      atPrimary(keys[0] ?? '', (primary) => primary.script(source, keys, values)),
    subscribe,
    outages: options.outages ?? unreported,
    primaries: () => slots.refresh().then(slots.primaries),
    close() {
      isClosed = true
      slots.close()
    },
  }
}

/** The servers that take writes: one, or those of a cluster. */
export async function primariesOf(
  connection: RedisConnection | ClusterConnection,
): Promise<readonly RedisConnection[]> {
  return 'primaries' in connection ? connection.primaries() : [connection]
}
