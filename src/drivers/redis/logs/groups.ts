/**
 * The consumer groups of logs in Redis. Each group is one hash with the owner and checkpoint of every partition.
 */

import type { LogEntries, LogGroups, PartitionClaim } from '../../shared/logs/log-engine.ts'
import type { RedisConnection } from '../client.ts'
import { streamId } from './entries.ts'
import type { RedisLogKeys } from './keys.ts'
import {
  attendScript,
  backlogScript,
  checkpointsScript,
  commitScript,
  leaveScript,
  releaseScript,
} from './scripts.ts'

const pair = ({ number, epoch }: PartitionClaim): readonly [number, number] => [number, epoch]

/** Returns where a group started in a partition. The empty string means the oldest entry. */
export const beginOf = (begin: string, partition: number): string =>
  begin.includes(',') ? (begin.split(',')[partition] ?? '') : begin

export function redisLogGroups(
  { script }: RedisConnection,
  keys: RedisLogKeys,
  newest: LogEntries['newest'],
): LogGroups {
  /** If Redis loses a group, the group restarts at its original start, and so skips nothing that was sent since the loss. */
  const begins = new Map<string, string>()

  /** The primaries of a cluster have different clocks, so no single time marks the end of all partitions. */
  async function firstBegin(log: string, partitions: number, wanted: string): Promise<string> {
    if (wanted !== 'newest') return ''
    if (!keys.isSpread(log)) return wanted
    const ends = Array.from({ length: partitions }, (_, partition) => newest(log, partition))
    return (await Promise.all(ends)).join(',')
  }

  return {
    async heartbeat(log, group, { member, ttlMs, begin: wanted, keeps, ends }) {
      const { partitions } = await keys.shape(log)
      const key = keys.of(log, `group:${group}`)
      const begin = begins.get(key) ?? (await firstBegin(log, partitions, wanted))
      const request = [member, ttlMs, partitions, begin, keys.channel(log), group, keeps.length]
      const own = [key, keys.of(log, `members:${group}`)]
      const answer = await script(attendScript, own, [
        ...request,
        ...keeps.flatMap(pair),
        ...ends.flatMap(pair),
      ])
      const [share, kept, taken, began] = answer as [
        number,
        number[],
        [number, number, string][],
        string,
      ]
      begins.set(key, began)
      return {
        share,
        kept,
        taken: taken.map(([number, epoch, position]) => {
          return { number, epoch, position: position || beginOf(began, number) || undefined }
        }),
      }
    },
    async commit(log, group, checkpoints) {
      const values = checkpoints.flatMap((one) => [...pair(one), one.position])
      const answers = await script(commitScript, [keys.of(log, `group:${group}`)], values)
      return (answers as number[]).map((answer) => answer === 1)
    },
    async release(log, group, holdings) {
      const values = [keys.channel(log), group, ...holdings.flatMap(pair)]
      await script(releaseScript, [keys.of(log, `group:${group}`)], values)
    },
    async leave(log, group, member) {
      const values = [keys.channel(log), group, member]
      await script(leaveScript, [keys.of(log, `members:${group}`)], values)
    },
    async stats(log, group) {
      const shape = keys.knownShape(log)
      const own = [keys.of(log, `group:${group}`), keys.of(log, `members:${group}`)]
      const answer = await script(checkpointsScript, own, [shape.partitions])
      const [members, began, positions] = answer as [number, string, string[]]
      const asked = keys.bySlot(log, shape).map((partitions) => {
        const streams = partitions.map((one) => keys.stream(log, one))
        const values = partitions.flatMap((one) => [
          one,
          streamId(positions[one] || beginOf(began, one)),
        ])
        return script(backlogScript, [keys.counts(log, partitions[0] ?? 0), ...streams], values)
      })
      const backlogs = (await Promise.all(asked)) as [waiting: number, oldestMs: number][]
      return {
        waiting: backlogs.reduce((sum, [waiting]) => sum + waiting, 0),
        oldestMs: Math.max(...backlogs.map(([, oldestMs]) => oldestMs)),
        members,
      }
    },
  }
}
