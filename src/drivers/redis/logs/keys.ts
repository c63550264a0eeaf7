/**
 * The keys and settings of logs in Redis.
 *
 * On a single server, all keys of a log share a hash tag. A log that was created on a Redis Cluster is sharded, which its
 * setting `spread` records. Each partition then has its own hash tag, and only the settings and the groups stay together.
 */
import type { LogShape } from '../../../ports/log-store.ts'
import { logDefaults } from '../../shared/logs/log-arguments.ts'
import { scopeOf } from '../../shared/names.ts'
import type { Settings, StoredSettings } from '../namespace/settings.ts'

export interface RedisLogKeys {
  of(log: string, part: string): string
  /** The result is valid once the log has been declared. */
  isSpread(log: string): boolean
  stream(log: string, partition: number): string
  /** The hash that counts the entries of the partition. */
  counts(log: string, partition: number): string
  /** Groups the partitions by the slot of their keys. */
  bySlot(log: string, shape: LogShape): readonly (readonly number[])[]
  channel(log: string): string
  declare(log: string, wanted: Partial<LogShape>): Promise<LogShape>
  /** Reads the current settings from Redis. */
  shape(log: string): Promise<LogShape>
  /** Returns the settings that this process last read. The number of partitions never changes. */
  knownShape(log: string): LogShape
}

export interface RedisLogKeysOptions {
  readonly namespace: string
  readonly settings: StoredSettings
  readonly spreads: boolean
}

export function redisLogKeys({ namespace, settings, spreads }: RedisLogKeysOptions): RedisLogKeys {
  const of = (log: string, part: string): string => `{${namespace}:log:${log}}:${part}`
  const isSpread = (log: string): boolean => settings.known(of(log, 'settings'))?.spread === 1
  const ofPartition = (log: string, partition: number, part: string): string =>
    isSpread(log)
      ? `{holdfast:partition-${partition}:${scopeOf(namespace, log)}}:${part}`
      : of(log, part)

  async function declare(log: string, wanted: Partial<LogShape>): Promise<LogShape> {
    const { partitions = logDefaults.partitions, ...given } = wanted
    const initial = { partitions, spread: spreads ? 1 : undefined }
    return shapeOf(await settings.declare(of(log, 'settings'), { initial, given }))
  }
  return {
    of,
    isSpread,
    stream: (log, partition) => ofPartition(log, partition, `entries:${partition}`),
    counts: (log, partition) => ofPartition(log, partition, 'counts'),
    bySlot(log, { partitions }) {
      const all = Array.from({ length: partitions }, (_, partition) => partition)
      return isSpread(log) ? all.map((partition) => [partition]) : [all]
    },
    channel: (log) => of(log, 'changes'),
    declare,
    shape: (log) => declare(log, {}),
    knownShape: (log) => shapeOf(settings.known(of(log, 'settings')) ?? {}),
  }
}

function shapeOf(stored: Settings): LogShape {
  return {
    partitions: stored.partitions ?? logDefaults.partitions,
    retainMs: stored.retainMs ?? logDefaults.retainMs,
    lengthMax: stored.lengthMax ?? logDefaults.lengthMax,
  }
}
