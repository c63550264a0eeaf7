/**
 * The keys and settings of logs in Redis.
 *
 * On a single server, all keys of a log share a hash tag. A log that was created on a Redis Cluster is sharded, which its
 * setting `spread` records. Each partition then has its own hash tag, and only the settings and the groups stay together.
 */
import type { LogShape } from '../../../core/ports/log-store.ts'
import { logDefaults } from '../../shared/logs/log-arguments.ts'
import { scopeOf } from '../../shared/names.ts'
import type { Settings, StoredSettings } from '../namespace/settings.ts'

export interface RedisLogKeys {
  key(log: string, part: string): string
  /** The result is valid once the log has been declared. */
  isSharded(log: string): boolean
  stream(log: string, partition: number): string
  /** The hash that counts the entries of the partition. */
  counts(log: string, partition: number): string
  /** Groups the partitions by the slot of their keys. */
  groupBySlot(log: string, shape: LogShape): readonly (readonly number[])[]
  channel(log: string): string
  declare(log: string, requested: Partial<LogShape>): Promise<LogShape>
  /** Reads the current settings from Redis. */
  readShape(log: string): Promise<LogShape>
  /** Returns the settings that this process last read. The number of partitions never changes. */
  cachedShape(log: string): LogShape
}

export interface RedisLogKeysOptions {
  readonly namespace: string
  readonly settings: StoredSettings
  readonly spreads: boolean
}

export function redisLogKeys({ namespace, settings, spreads }: RedisLogKeysOptions): RedisLogKeys {
  const key = (log: string, part: string): string => `{${namespace}:log:${log}}:${part}`
  const isSharded = (log: string): boolean => settings.cached(key(log, 'settings'))?.spread === 1
  const partitionKey = (log: string, partition: number, part: string): string =>
    isSharded(log)
      ? `{holdfast:partition-${partition}:${scopeOf(namespace, log)}}:${part}`
      : key(log, part)

  async function declare(log: string, requested: Partial<LogShape>): Promise<LogShape> {
    const { partitions = logDefaults.partitions, ...given } = requested
    const initial = { partitions, spread: spreads ? 1 : undefined }
    return toLogShape(await settings.declare(key(log, 'settings'), { initial, given }))
  }
  return {
    key,
    isSharded,
    stream: (log, partition) => partitionKey(log, partition, `entries:${partition}`),
    counts: (log, partition) => partitionKey(log, partition, 'counts'),
    groupBySlot(log, { partitions }) {
      const all = Array.from({ length: partitions }, (_, partition) => partition)
      return isSharded(log) ? all.map((partition) => [partition]) : [all]
    },
    channel: (log) => key(log, 'changes'),
    declare,
    readShape: (log) => declare(log, {}),
    cachedShape: (log) => toLogShape(settings.cached(key(log, 'settings')) ?? {}),
  }
}

function toLogShape(stored: Settings): LogShape {
  return {
    partitions: stored.partitions ?? logDefaults.partitions,
    retainMs: stored.retainMs ?? logDefaults.retainMs,
    lengthMax: stored.lengthMax ?? logDefaults.lengthMax,
  }
}
