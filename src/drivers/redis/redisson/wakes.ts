/**
 * Wakes the waiters of Redisson locks. Each lock has its own channel, to which the process subscribes while it waits. On a
 * cluster, Redisson publishes to either a plain or a shard channel, depending on versions and settings, so both are used.
 */
import type { PlaceInLine } from '../../../core/ports/lease-store.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { RedisConnection, RedisListener } from '../client.ts'
import { channelOf } from './format.ts'

export interface RedissonWakes {
  /** Call it before a request, so that a release just after the refusal is not missed. */
  register(key: string, attemptId: string, line: PlaceInLine): void
  /** Call it after a refusal. A new subscription wakes the waiters once, because it may have missed a release. */
  subscribe(key: string): void
  forget(key: string, attemptId: string): void
}

interface Channel {
  readonly waiters: Map<string, PlaceInLine>
  subscriptions?: readonly Promise<(() => void) | undefined>[]
  /** The cluster primary that served the key when the subscriptions began. */
  address?: string | undefined
  /** When to replace the subscriptions, because one has failed. */
  retryAtMs?: number
  idleTimer?: Timer
}

/** A contended lock keeps its subscription between two waits. */
const lingerMs = 1_000
const retryMs = 5_000

function unsubscribe({ subscriptions = [] }: Channel): void {
  for (const subscription of subscriptions) void subscription.then((stop) => stop?.())
}

export function redissonWakes(
  connection: RedisConnection,
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
): RedissonWakes {
  const channels = new Map<string, Channel>()

  function drop(key: string, channel: Channel): void {
    channels.delete(key)
    unsubscribe(channel)
  }

  return {
    register(key, attemptId, line) {
      const channel: Channel = channels.get(key) ?? { waiters: new Map() }
      channels.set(key, channel)
      channel.idleTimer?.cancel()
      channel.waiters.set(attemptId, line)
    },
    subscribe(key) {
      const channel = channels.get(key)
      if (channel === undefined) return
      const address = connection.addressOf?.(key)
      const { subscriptions, retryAtMs = 0 } = channel
      if (subscriptions && channel.address === address && clock.monotonicMs() < retryAtMs) return
      unsubscribe(channel)
      channel.address = address
      channel.retryAtMs = Number.POSITIVE_INFINITY
      const wake = (): void => {
        for (const line of [...channel.waiters.values()]) line.wake()
      }
      const listener: RedisListener = { message: wake, missed: wake }
      const requests = [connection.subscribe(channelOf(key), listener)]
      if (connection.subscribeToShard)
        requests.push(connection.subscribeToShard(channelOf(key), listener))
      // The connection reports a failure, and waiters also poll.
      const retryLater = (): undefined => {
        channel.retryAtMs = clock.monotonicMs() + retryMs
      }
      channel.subscriptions = requests.map((request) => request.catch(retryLater).finally(wake))
    },
    forget(key, attemptId) {
      const channel = channels.get(key)
      if (!channel?.waiters.delete(attemptId) || channel.waiters.size > 0) return
      if (channel.subscriptions === undefined) return drop(key, channel)
      channel.idleTimer = timers.schedule(lingerMs, () => drop(key, channel), { background: true })
    },
  }
}
