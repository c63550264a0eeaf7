/**
 * The consumer groups of logs in MySQL and MariaDB. Each method calls one procedure of `group-tables.ts`.
 */
import type { Position } from '../../../ports/log-store.ts'
import type { LogGroups, PartitionClaim } from '../../shared/logs/log-engine.ts'
import { type LogAccess, positionOf } from './entries.ts'
import type { Counted, KnownLog, Mark } from './known-logs.ts'

interface ClaimRow {
  readonly part: number
  readonly epoch: Counted
  readonly seq: Counted | null
}
type Partitions = readonly Pick<ClaimRow, 'part'>[]
type Attendance = [
  share: [{ due: number }],
  kept: Partitions,
  ...taken: [ClaimRow][],
  latest: Mark[],
]
type Stats = [[Record<'waiting' | 'oldest_ms' | 'members', Counted>]]

const jsonOf = (holdings: readonly (PartitionClaim & { readonly position?: Position })[]): string =>
  JSON.stringify(
    holdings.map(({ number, epoch, position = 0 }) => [number, epoch, Number(position)]),
  )

/** Drops the claims from before a reset. The server may still have their epochs, but their positions are invalid. */
const current = <Held extends PartitionClaim>(
  { epochs }: KnownLog,
  group: string,
  holdings: readonly Held[],
): readonly Held[] =>
  holdings.filter(({ number, epoch }) => epochs.get(`${number}:${group}`) === epoch)

export function mariadbLogGroups({ connection, logs, notify }: LogAccess): LogGroups {
  const { urgent } = connection
  return {
    heartbeat: (log, group, { member, ttlMs, begin, keeps, ends }) =>
      logs.use(log, async (known) => {
        const values = [
          ...[group, member, ttlMs, Number(begin === 'newest')],
          jsonOf(current(known, group, keeps)),
          jsonOf(current(known, group, [...keeps, ...ends])),
        ]
        const [[{ due }], kept, ...rest] = await known.call<Attendance>(urgent, 'attend', ...values)
        known.saw((rest.at(-1) as Mark[])[0])
        const taken = (rest.slice(0, -1) as [ClaimRow][]).map(([{ part, epoch, seq }]) => ({
          number: part,
          epoch: Number(epoch),
          position: seq === null ? undefined : positionOf(seq),
        }))
        for (const { number, epoch } of taken) known.epochs.set(`${number}:${group}`, epoch)
        return { share: due, kept: kept.map(({ part }) => part), taken }
      }),
    commit: (log, group, checkpoints) =>
      logs.use(log, async (known) => {
        const json = jsonOf(current(known, group, checkpoints))
        const [moved] = await known.call<[Partitions]>(urgent, 'commit', group, json)
        return checkpoints.map(({ number }) => moved.some(({ part }) => part === number))
      }),
    async release(log, group, holdings) {
      await logs.use(log, (known) =>
        known.call(connection, 'release', group, jsonOf(current(known, group, holdings))),
      )
      notify(log)
    },
    async leave(log, group, member) {
      await logs.use(log, (known) => known.call(connection, 'leave', group, member))
      notify(log)
    },
    async stats(log, group) {
      const [[row]] = await logs.use(log, (known) => known.call<Stats>(connection, 'stats', group))
      const { waiting, oldest_ms, members } = row
      return { waiting: Number(waiting), oldestMs: Number(oldest_ms), members: Number(members) }
    },
  }
}
