export type {
  IoredisClient,
  NodeRedisClient,
  NodeRedisSentinel,
  RedisClient,
} from '../../drivers/redis/client.ts'
export type {
  IoredisCluster,
  NodeRedisCluster,
  RedisClusterClient,
} from '../../drivers/redis/cluster/clients.ts'
export { type RedisOptions, redis } from '../../drivers/redis/driver.ts'
export {
  fencedCommands,
  type KeyCommand,
  type RedisFence,
  type RedisScripting,
} from '../../drivers/redis/fence/fenced-commands.ts'
export { type RedlockOptions, redlock } from '../../drivers/redis/redlock.ts'
export type { ExistingLock } from '../../drivers/shared/coordination/existing-options.ts'
