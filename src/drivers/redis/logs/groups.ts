/**
 * The consumer groups of logs in Redis. Each group is one hash with the owner and checkpoint of every partition.
 */

import type { LogEntries, LogGroups, PartitionClaim } from '../../shared/logs/log-engine.ts'
import type { RedisConnection } from '../client.ts'
import { toStreamId } from './entries.ts'
import type { RedisLogKeys } from './keys.ts'
import {
  backlogScript,
  checkpointsScript,
  commitScript,
  deleteGroupScript,
  heartbeatScript,
  leaveScript,
  releaseScript,
} from './scripts.ts'

const toPair = ({ number, epoch }: PartitionClaim): readonly [number, number] => [number, epoch]

/** Returns where a group started in a partition. The empty string means the oldest entry. */
export const startPosition = (begin: string, partition: number): string =>
  begin.includes(',') ? (begin.split(',')[partition] ?? '') : begin

export function redisLogGroups(
  { script }: RedisConnection,
  keys: RedisLogKeys,
  newest: LogEntries['newest'],
): LogGroups {
  /** If Redis loses a group, the group restarts at its original start, and so skips nothing that was sent since the loss. */
  const groupStarts = new Map<string, string>()

  /** The primaries of a cluster have different clocks, so no single time marks the end of all partitions. */
  async function resolveStart(
    log: string,
    partitions: number,
    requestedStart: string,
  ): Promise<string> {
    if (requestedStart !== 'newest') return ''
    if (!keys.isSharded(log)) return requestedStart
    const ends = Array.from({ length: partitions }, (_, partition) => newest(log, partition))
    return (await Promise.all(ends)).join(',')
  }

  return {
    async heartbeat(log, group, { member, ttlMs, begin: requestedStart, starts, keeps, ends }) {
      const { partitions } = await keys.readShape(log)
      const key = keys.key(log, `group:${group}`)
      const begin =
        groupStarts.get(key) ??
        starts?.join(',') ??
        (await resolveStart(log, partitions, requestedStart))
      const request = [member, ttlMs, partitions, begin, keys.channel(log), group, keeps.length]
      const scriptKeys = [key, keys.key(log, `members:${group}`)]
      const reply = await script(heartbeatScript, scriptKeys, [
        ...request,
        ...keeps.flatMap(toPair),
        ...ends.flatMap(toPair),
      ])
      const [share, kept, taken, storedStart] = reply as [
        number,
        number[],
        [number, number, string][],
        string,
      ]
      groupStarts.set(key, storedStart)
      return {
        share,
        kept,
        taken: taken.map(([number, epoch, position]) => {
          return {
            number,
            epoch,
            position: position || startPosition(storedStart, number) || undefined,
          }
        }),
      }
    },
    async commit(log, group, checkpoints) {
      const values = checkpoints.flatMap((checkpoint) => [
        ...toPair(checkpoint),
        checkpoint.position,
      ])
      const replies = await script(commitScript, [keys.key(log, `group:${group}`)], values)
      return (replies as number[]).map((reply) => reply === 1)
    },
    async release(log, group, holdings) {
      const values = [keys.channel(log), group, ...holdings.flatMap(toPair)]
      await script(releaseScript, [keys.key(log, `group:${group}`)], values)
    },
    async leave(log, group, member) {
      const values = [keys.channel(log), group, member]
      await script(leaveScript, [keys.key(log, `members:${group}`)], values)
    },
    async deleteGroup(log, group) {
      const parts = ['holders', `group:${group}`, `members:${group}`]
      await script(
        deleteGroupScript,
        parts.map((part) => keys.key(log, part)),
        [group],
      )
      groupStarts.delete(keys.key(log, `group:${group}`))
    },
    async stats(log, group) {
      const shape = keys.cachedShape(log)
      const scriptKeys = [keys.key(log, `group:${group}`), keys.key(log, `members:${group}`)]
      const reply = await script(checkpointsScript, scriptKeys, [shape.partitions])
      const [members, storedStart, positions] = reply as [number, string, string[]]
      const requests = keys.groupBySlot(log, shape).map((partitions) => {
        const streams = partitions.map((partition) => keys.stream(log, partition))
        const values = partitions.flatMap((partition) => [
          partition,
          toStreamId(positions[partition] || startPosition(storedStart, partition)),
        ])
        return script(backlogScript, [keys.counts(log, partitions[0] ?? 0), ...streams], values)
      })
      const backlogs = (await Promise.all(requests)) as [waiting: number, oldestMs: number][]
      return {
        waiting: backlogs.reduce((sum, [waiting]) => sum + waiting, 0),
        oldestMs: Math.max(...backlogs.map(([, oldestMs]) => oldestMs)),
        members,
      }
    },
  }
}
