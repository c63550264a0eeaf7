/**
 * Subscriptions to shard channels (`SSUBSCRIBE`), whose messages reach only the servers of the channel's slot. A primary has a
 * connection while it has subscriptions. They do not follow a slot to another primary, so subscribe again then.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import { unreported } from '../../shared/connection/outages.ts'
import type { RedisConnectionOptions, RedisListener } from '../client.ts'
import { Subscriber } from '../server/subscriber.ts'
import type { ClusterServer, SlotMap } from './slots.ts'

export interface ShardChannels {
  /** Does nothing before Redis 7, which has no shard channels. */
  subscribe(channel: string, listener: RedisListener): Promise<() => void>
  close(): void
}

const versionScript = 'return redis.REDIS_VERSION_NUM or 0'

export function shardChannels(slots: SlotMap, options: RedisConnectionOptions): ShardChannels {
  const { outages = unreported } = options
  const shards = new Map<ClusterServer, { readonly subscriber: Subscriber; users: number }>()
  let isSupported: boolean | undefined
  let isClosed = false
  const connect = ({ client }: ClusterServer): Subscriber =>
    new Subscriber(
      () => client,
      { ...options, usesShardChannels: true },
      outages('the sharded pub/sub connection to Redis'),
    )
  return {
    async subscribe(channel, listener) {
      const primary = slots.primaryOf(channel)
      if (primary === undefined) return () => {}
      isSupported ??= (await slots.connectionTo(primary).script(versionScript, [], [])) !== 0
      if (!isSupported) return () => {}
      if (isClosed) throw new ClosedError('the connection to Redis was closed')
      const shard = shards.get(primary) ?? { subscriber: connect(primary), users: 0 }
      shards.set(primary, shard)
      shard.users += 1
      const leave = (): void => {
        shard.users -= 1
        if (shard.users > 0) return
        shards.delete(primary)
        shard.subscriber.end()
      }
      try {
        const unsubscribe = await shard.subscriber.subscribe(channel, listener)
        return () => {
          leave()
          unsubscribe()
        }
      } catch (error) {
        leave()
        throw error
      }
    },
    close() {
      isClosed = true
      for (const { subscriber } of shards.values()) subscriber.end()
    },
  }
}
