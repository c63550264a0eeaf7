/**
 * Routes each call to the cluster primary that serves its first key. A call is resent only if a server refused it or none
 * received it, so it runs at most once, as on a single server.
 *
 * `ASK` redirects are not followed, because the keys of one name can be on two servers while their slot migrates. Calls wait
 * until the migration has finished.
 */

import { ClosedError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { unreported } from '../../shared/connection/outages.ts'
import type { RedisConnection, RedisConnectionOptions } from '../client.ts'
import { isMigrating, isMoved } from '../server/errors.ts'
import { Subscriber } from '../server/subscriber.ts'
import type { ClusterEntry } from './clients.ts'
import { shardChannels } from './shard-channels.ts'
import {
  type ClusterServer,
  createServerConnections,
  createSlotMap,
  hashTagOf,
  type SlotMap,
} from './slots.ts'

/** How long a call waits for the migration of its slot. */
const migrationWaitMsMax = 5_000
const pauseStepMs = 10
const pauseMsMax = 100

/**
 * During a migration, a server runs a script if it still has all its keys, and fails it halfway if it touches a key that it
 * has just emptied. An extra key that never exists makes the server refuse the script before it starts. This prefix hides that
 * key from the script.
 */
const dropGuardKey = 'KEYS[#KEYS] = nil '

export function createClusterConnection(
  entry: ClusterEntry,
  options: RedisConnectionOptions,
): RedisConnection {
  const slots = createSlotMap(entry, options)
  return createRoutedConnection(slots, options, slots.connectionTo, slots.close)
}

function createRoutedConnection(
  slots: SlotMap,
  options: RedisConnectionOptions,
  connectionTo: (server: ClusterServer) => RedisConnection,
  release: () => void,
): RedisConnection {
  const { timers, outages = unreported } = options
  const guardedSources = new Map<string, string>()
  const shards = shardChannels(slots, options)
  let subscriber: Subscriber | undefined
  let isClosed = false

  /**
   * Sends a call to the primary of its key, and sends it again as long as it is known not to have run:
   * - While the slot migrates, it waits.
   * - After `MOVED`, or while the slot has no primary, it refreshes the slot map.
   * - After any other refusal it also refreshes the map, but gives up unless the slot has a new primary.
   */
  async function sendToPrimary(
    key: string,
    send: (primary: RedisConnection) => Promise<unknown>,
  ): Promise<unknown> {
    let cause: unknown
    for (let tries = 0, waitedMs = 0; waitedMs < migrationWaitMsMax; tries += 1) {
      if (isClosed) throw new ClosedError('the connection to Redis was closed')
      const primary = slots.primaryOf(key)
      try {
        if (primary) return await send(connectionTo(primary))
      } catch (error) {
        cause = error
        const mayResend = outcomeOf(error) === 'not-applied' || isMoved(error) || isMigrating(error)
        if (!mayResend) {
          // This call reports the failure. The refresh lets the next call find the new primary, if there is one.
          if (outcomeOf(error) === 'unknown') slots.refresh().catch(() => {})
          throw error
        }
      }
      const pauseMs = Math.min(tries * pauseStepMs, pauseMsMax)
      waitedMs += pauseMs
      await sleep(timers, pauseMs)
      // No refresh is needed yet: the source server replies `MOVED` once the migration has finished.
      if (primary && isMigrating(cause)) continue
      // Another call may have refreshed the map during the pause.
      if (slots.primaryOf(key) === primary) await slots.refresh()
      if (primary && !isMoved(cause) && slots.primaryOf(key) === primary) throw cause
    }
    const message = `no server of the Redis Cluster has taken the key for ${migrationWaitMsMax} ms: its slot is being migrated, or has no primary`
    throw new UnavailableError(message, { cause })
  }

  return {
    isCluster: true,
    keyPrefix: '',
    outages,
    addressOf: (key) => slots.primaryOf(key)?.address,
    addresses: () => slots.primaries().map(({ address }) => address),
    command: (...args) => sendToPrimary(String(args[1]), (primary) => primary.command(...args)),
    script(source, keys, values) {
      const [firstKey = ''] = keys
      if (hashTagOf(firstKey) === undefined) {
        return sendToPrimary(firstKey, (primary) => primary.script(source, keys, values))
      }
      const text = guardedSources.get(source) ?? dropGuardKey + source
      guardedSources.set(source, text)
      const keysWithGuard = [...keys, `${firstKey}\0`]
      return sendToPrimary(firstKey, (primary) => primary.script(text, keysWithGuard, values))
    },
    async subscribe(channel, listener) {
      if (slots.primaries().length === 0) await slots.refresh()
      if (isClosed) throw new ClosedError('the connection to Redis was closed')
      subscriber ??= openClusterSubscriber(slots, options, channel)
      return subscriber.subscribe(channel, listener)
    },
    subscribeToShard: shards.subscribe,
    duplicate(overrides) {
      const connections = createServerConnections({ ...options, ...overrides })
      const stopListening = slots.onRefresh(() => connections.keepOnly(slots.has))
      return createRoutedConnection(slots, options, connections.get, () => {
        stopListening()
        connections.close()
      })
    },
    async primaries() {
      await slots.refresh()
      return slots.primaries().map(connectionTo)
    },
    close() {
      isClosed = true
      subscriber?.end()
      shards.close()
      release()
    },
  }
}

/** A cluster broadcasts each message to all its servers, so one connection is enough. After a failure it uses the next server. */
function openClusterSubscriber(
  slots: SlotMap,
  options: RedisConnectionOptions,
  firstChannel: string,
): Subscriber {
  const { outages = unreported } = options
  let server: ClusterServer | undefined
  function nextClient(): ClusterServer['client'] {
    const primaries = slots.primaries()
    const next = server
      ? primaries[(primaries.indexOf(server) + 1) % primaries.length]
      : slots.primaryOf(firstChannel)
    server = next ?? server ?? primaries[0]
    if (server === undefined) throw new UnavailableError('the Redis Cluster has no primary')
    return server.client
  }
  const subscriber = new Subscriber(nextClient, options, outages('the pub/sub connection to Redis'))
  // A server that was removed from the cluster still responds, but receives no messages.
  slots.onRefresh(() => {
    if (server !== undefined && !slots.has(server)) subscriber.reconnect()
  })
  return subscriber
}
