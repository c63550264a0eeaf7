export type { ExistingLock } from '../shared/coordination/existing-options.ts'
export type { IoredisClient, NodeRedisClient, NodeRedisSentinel, RedisClient } from './client.ts'
export type { IoredisCluster, NodeRedisCluster, RedisClusterClient } from './cluster/clients.ts'
export { type RedisOptions, redis } from './driver.ts'
export {
  fencedCommands,
  type KeyCommand,
  type RedisFence,
  type RedisScripting,
} from './fence/fenced-commands.ts'
export { type RedlockOptions, redlock } from './redlock.ts'
