/**
 * Consumer groups of logs in MariaDB: each method calls one procedure of `group-tables.ts`.
 */
import type { Position } from '../../../ports/log-store.ts'
import type { Holding, LogGroups } from '../../shared/logs/log-engine.ts'
import type { MariadbValue } from '../client.ts'
import { type Counted, type LogAccess, positionOf } from './entries.ts'

interface ClaimRow {
  readonly part: number
  readonly epoch: Counted
  readonly seq: Counted | null
}
type Partitions = readonly Pick<ClaimRow, 'part'>[]
type Attendance = [share: [{ due: number }], kept: Partitions, ...taken: [ClaimRow][]]
type Stats = [[Record<'waiting' | 'oldest_ms' | 'members', Counted>]]

const jsonOf = (holdings: readonly (Holding & { readonly position?: Position })[]): string =>
  JSON.stringify(
    holdings.map(({ number, epoch, position = 0 }) => [number, epoch, Number(position)]),
  )

export function mariadbLogGroups({ connection, idOf, notify }: LogAccess): LogGroups {
  const call = async <Answer>(name: string, log: string, ...values: MariadbValue[]) =>
    (await connection.call(`holdfast_log_${name}`, [await idOf(log), ...values])) as Answer

  return {
    async attend(log, group, { member, ttlMs, begin, keeps, ends }) {
      const values = [
        member,
        ttlMs,
        Number(begin === 'newest'),
        jsonOf(keeps),
        jsonOf([...keeps, ...ends]),
      ]
      const [[{ due }], kept, ...taken] = await call<Attendance>('attend', log, group, ...values)
      return {
        share: due,
        kept: kept.map(({ part }) => part),
        taken: taken.map(([{ part, epoch, seq }]) => ({
          number: part,
          epoch: Number(epoch),
          position: seq === null ? undefined : positionOf(seq),
        })),
      }
    },
    async commit(log, group, checkpoints) {
      const [moved] = await call<[Partitions]>('commit', log, group, jsonOf(checkpoints))
      return checkpoints.map(({ number }) => moved.some(({ part }) => part === number))
    },
    async release(log, group, holdings) {
      await call('release', log, group, jsonOf(holdings))
      notify(log)
    },
    async leave(log, group, member) {
      await call('leave', log, group, member)
      notify(log)
    },
    async stats(log, group) {
      const [[{ waiting, oldest_ms, members }]] = await call<Stats>('stats', log, group)
      return { waiting: Number(waiting), oldestMs: Number(oldest_ms), members: Number(members) }
    },
  }
}
