/**
 * `LogStore` on Redis, with a stream for each partition and a hash for each consumer group.
 *
 * It is weaker than the port's contract in one case. After a failover to a replica that missed writes, appended entries can be
 * missing, and a group can read committed entries again.
 */

import type { LogCapabilities } from '../../../core/ports/log-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { ClosableLogStore } from '../../shared/logs/log-engine.ts'
import { logStore } from '../../shared/logs/log-store.ts'
import type { RedisConnection } from '../client.ts'
import { createStoredSettings, type StoredSettings } from '../namespace/settings.ts'
import { redisLogEntries } from './entries.ts'
import { redisLogGroups } from './groups.ts'
import { redisLogKeys } from './keys.ts'
import { redisLogRetention } from './retention.ts'

export interface RedisLogsOptions {
  readonly runtime: Runtime
  /** Part of every key. */
  readonly namespace: string
  readonly settings?: StoredSettings
  /** Whether the partitions of a new log get slots of their own. */
  readonly spreads?: boolean
}

const capabilities: LogCapabilities = {
  ttlMinMs: 100,
  openTransactions: 'own',
  durability: 'as the server is set: appendfsync, on one machine',
}

export function redisLogs(
  connection: RedisConnection,
  {
    runtime,
    namespace,
    settings = createStoredSettings(connection),
    spreads = false,
  }: RedisLogsOptions,
): ClosableLogStore {
  const keys = redisLogKeys({ namespace, settings, spreads })
  const entries = redisLogEntries(connection, runtime, keys)
  const groups = redisLogGroups(connection, keys, entries.newest)
  const retention = redisLogRetention(connection, keys)
  return logStore({ capabilities, ...entries, ...groups, ...retention }, runtime)
}
