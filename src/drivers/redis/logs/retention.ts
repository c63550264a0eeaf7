/**
 * Applies the retention of logs in Redis. On a cluster the groups and the partitions of a log have different slots, so the
 * checkpoints are read first. They only advance, so a stale one spares more.
 */
import { slowestHolders } from '../../shared/logs/holders.ts'
import { type LogEntries, type LogHolders, oldestPosition } from '../../shared/logs/log-engine.ts'
import type { RedisConnection } from '../client.ts'
import { parsePosition } from './entries.ts'
import { startPosition } from './groups.ts'
import type { RedisLogKeys } from './keys.ts'
import { checkpointsScript, holdersScript, setHolderScript, sweepScript } from './scripts.ts'

export function redisLogRetention(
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
