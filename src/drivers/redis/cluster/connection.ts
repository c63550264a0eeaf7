/**
 * Routes each call to the cluster primary that serves its first key. A call is resent only if a server refused it or none
 * received it, so it runs at most once, as on a single server.
 *
 * `ASK` redirects are not followed, because the keys of one name can be on two servers while their slot migrates. Calls wait
 * until the migration has finished.
 */

import { ClosedError, outcomeOf, UnavailableError } from '../../../errors.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { unreported } from '../../shared/connection/outages.ts'
import type { RedisConnection, RedisConnectionOptions } from '../client.ts'
import { isMoved, isMoving } from '../server/errors.ts'
import { type Messages, openMessages } from '../server/messages.ts'
import type { ClusterEntry } from './clients.ts'
import { type ClusterServer, hashTagOf, type SlotMap, serverConnections, slotMap } from './slots.ts'

/** How long a call waits for the migration of its slot. */
const moveMsMax = 5_000
const pauseStepMs = 10
const pauseMsMax = 100

/**
 * During a migration, a server runs a script if it still has all its keys, and fails it halfway if it touches a key that it
 * has just emptied. An extra key that never exists makes the server refuse the script before it starts. This prefix hides that
 * key from the script.
 */
const dropGuardKey = 'KEYS[#KEYS] = nil '

export function clusterConnection(
  entry: ClusterEntry,
  options: RedisConnectionOptions,
): RedisConnection {
  const slots = slotMap(entry, options)
  return routed(slots, options, slots.connectionTo, slots.close)
}

function routed(
  slots: SlotMap,
  options: RedisConnectionOptions,
  connectionTo: (server: ClusterServer) => RedisConnection,
  release: () => void,
): RedisConnection {
  const { timers, outages = unreported } = options
  const guarded = new Map<string, string>()
  let messages: Messages | undefined
  let isClosed = false

  async function atPrimary(
    key: string,
    ask: (primary: RedisConnection) => Promise<unknown>,
  ): Promise<unknown> {
    let cause: unknown
    for (let tries = 0, waitedMs = 0; waitedMs < moveMsMax; tries += 1) {
      if (isClosed) throw new ClosedError('the connection to Redis was closed')
      const primary = slots.primaryOf(key)
      try {
        if (primary) return await ask(connectionTo(primary))
      } catch (error) {
        cause = error
        if (outcomeOf(error) !== 'not-applied' && !isMoved(error) && !isMoving(error)) {
          // This call reports the failure. The refresh lets the next call find the new primary, if there is one.
          if (outcomeOf(error) === 'unknown') slots.refresh().catch(() => {})
          throw error
        }
      }
      const pauseMs = Math.min(tries * pauseStepMs, pauseMsMax)
      waitedMs += pauseMs
      await sleep(timers, pauseMs)
      // No refresh is needed yet: the source server replies `MOVED` once the migration has finished.
      if (primary && isMoving(cause)) continue
      if (slots.primaryOf(key) === primary) await slots.refresh()
      if (primary && !isMoved(cause) && slots.primaryOf(key) === primary) throw cause
    }
    const message = `no server of the Redis Cluster has taken the key for ${moveMsMax} ms: its slot is being migrated, or has no primary`
    throw new UnavailableError(message, { cause })
  }

  return {
    isCluster: true,
    keyPrefix: '',
    outages,
    addressOf: (key) => slots.primaryOf(key)?.address,
    command: (...words) => atPrimary(String(words[1]), (primary) => primary.command(...words)),
    script(source, keys, values) {
      const [first = ''] = keys
      if (hashTagOf(first) === undefined) {
        return atPrimary(first, (primary) => primary.script(source, keys, values))
      }
      const text = guarded.get(source) ?? dropGuardKey + source
      guarded.set(source, text)
      const all = [...keys, `${first}\0`]
      return atPrimary(first, (primary) => primary.script(text, all, values))
    },
    async subscribe(channel, listener) {
      if (slots.primaries().length === 0) await slots.refresh()
      if (isClosed) throw new ClosedError('the connection to Redis was closed')
      messages ??= clusterMessages(slots, options, channel)
      return messages.subscribe(channel, listener)
    },
    another(own) {
      const connections = serverConnections({ ...options, ...own })
      const endListening = slots.onRefresh(() => connections.keepOnly(slots.has))
      return routed(slots, options, connections.to, () => {
        endListening()
        connections.close()
      })
    },
    async primaries() {
      await slots.refresh()
      return slots.primaries().map(connectionTo)
    },
    close() {
      isClosed = true
      messages?.end()
      release()
    },
  }
}

/** A cluster broadcasts each message to all its servers, so one connection is enough. After a failure it uses the next server. */
function clusterMessages(
  slots: SlotMap,
  options: RedisConnectionOptions,
  firstChannel: string,
): Messages {
  const { outages = unreported } = options
  let server: ClusterServer | undefined
  function nextClient(): ClusterServer['client'] {
    const all = slots.primaries()
    const next = server
      ? all[(all.indexOf(server) + 1) % all.length]
      : slots.primaryOf(firstChannel)
    server = next ?? server ?? all[0]
    if (server === undefined) throw new UnavailableError('the Redis Cluster has no primary')
    return server.client
  }
  const messages = openMessages(nextClient, options, outages('the pub/sub connection to Redis'))
  // A server that was removed from the cluster still responds, but receives no messages.
  slots.onRefresh(() => {
    if (server !== undefined && !slots.has(server)) messages.reconnect()
  })
  return messages
}
