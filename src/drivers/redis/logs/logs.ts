/**
 * `LogStore` on Redis, with a stream for each partition and a hash for each consumer group.
 *
 * It is weaker than the port's contract in one case. After a failover to a replica that missed writes, appended entries can be
 * missing, and a group can read committed entries again.
 */

import type { LogCapabilities } from '../../../core/ports/log-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { slowestHolders } from '../../shared/logs/holders.ts'
import {
  type ClosableLogStore,
  type LogEntries,
  type LogHolders,
  oldestPosition,
} from '../../shared/logs/log-engine.ts'
import { logStore } from '../../shared/logs/log-store.ts'
import type { RedisConnection } from '../client.ts'
import { createStoredSettings, type StoredSettings } from '../namespace/settings.ts'
import { parsePosition, redisLogEntries } from './entries.ts'
import { redisLogGroups, startPosition } from './groups.ts'
import { type RedisLogKeys, redisLogKeys } from './keys.ts'
import { checkpointsScript, holdersScript, setHolderScript, sweepScript } from './scripts.ts'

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

/**
 * Applies the retention of logs in Redis. On a cluster the groups and the partitions of a log have different slots, so the
 * checkpoints are read first. They only advance, so a stale one spares more.
 */
function redisLogRetention(
  { script }: RedisConnection,
  keys: RedisLogKeys,
): Pick<LogEntries, 'sweep'> & { readonly holders: LogHolders } {
  async function checkpointsOf(log: string, group: string) {
    const scriptKeys = [keys.key(log, `group:${group}`), keys.key(log, `members:${group}`)]
    const reply = await script(checkpointsScript, scriptKeys, [keys.cachedShape(log).partitions])
    const [, start, positions] = reply as [number, string, string[]]
    return positions.map((position, partition) => ({
      group,
      partition,
      position: position || startPosition(start, partition) || undefined,
    }))
  }

  const holders: LogHolders = {
    async set(log, group, isHolder) {
      await script(setHolderScript, [keys.key(log, 'holders')], [group, Number(isHolder)])
    },
    async checkpoints(log) {
      const fields = (await script(holdersScript, [keys.key(log, 'holders')], [])) as string[]
      const groups = fields.filter((_, index) => index % 2 === 0)
      return (await Promise.all(groups.map((group) => checkpointsOf(log, group)))).flat()
    },
  }

  return {
    holders,
    async sweep(log) {
      const [shape, checkpoints] = await Promise.all([
        keys.readShape(log),
        holders.checkpoints(log),
      ])
      const slowest = slowestHolders(checkpoints)
      function firstUnreadId(partition: number): string {
        const holder = slowest.get(partition)
        if (holder === undefined) return ''
        const [timeMs, sequence] = parsePosition(holder.position ?? oldestPosition)
        return `${timeMs}-${sequence + 1}`
      }
      const sweeps = keys.groupBySlot(log, shape).map((partitions) => {
        const streams = partitions.map((partition) => keys.stream(log, partition))
        return script(sweepScript, streams, [
          shape.retainMs,
          shape.lengthMax,
          ...partitions.map(firstUnreadId),
        ])
      })
      await Promise.all(sweeps)
    },
  }
}
