/**
 * The consumer groups of logs in Postgres. Each partition of a group is one row with its owner and checkpoint.
 */
import type { Position } from '../../../core/ports/log-store.ts'
import type { LogGroups, PartitionClaim } from '../../shared/logs/log-engine.ts'
import type { PostgresArgument } from '../client.ts'
import type { PostgresLogNames } from './names.ts'
import { logStatements, memberSuffix } from './statements.ts'

export function postgresLogGroups(names: PostgresLogNames): LogGroups {
  async function queryUrgent<Result>(log: string, text: string, ...values: PostgresArgument[]) {
    const [row] = await names.query<{ answer: string }>(log, text, values, true)
    return JSON.parse(row?.answer || 'null') as Result
  }
  return {
    async heartbeat(log, group, { member, ttlMs, begin, starts = [], keeps, ends }) {
      const startsJson = JSON.stringify(begin === 'newest' ? starts : null)
      const memberValues = [group, member + memberSuffix, ttlMs, startsJson]
      const values = [...memberValues, encodeClaims(keeps), encodeClaims(ends)]
      const [share, kept, taken] = await queryUrgent<HeartbeatRow>(
        log,
        logStatements.attend,
        ...values,
      )
      return {
        share,
        kept,
        taken: taken.map(([number, epoch, position]) => {
          return { number, epoch, position: position ?? undefined }
        }),
      }
    },
    async commit(log, group, checkpoints) {
      const rows = checkpoints.map(({ number, epoch, position }) => {
        return { p: number, e: epoch, q: position }
      })
      const committed = await queryUrgent<number[]>(
        log,
        logStatements.commit,
        group,
        JSON.stringify(rows),
      )
      return checkpoints.map(({ number }) => committed.includes(number))
    },
    async release(log, group, claims) {
      await queryUrgent(log, logStatements.release, group, encodeClaims(claims))
    },
    async leave(log, group, member) {
      await queryUrgent(log, logStatements.leave, group, member + memberSuffix)
    },
    async deleteGroup(log, group) {
      await names.query(log, logStatements.deleteGroup, [group])
    },
    holders: {
      async set(log, group, isHolder) {
        await queryUrgent(
          log,
          isHolder ? logStatements.addHolder : logStatements.removeHolder,
          group,
        )
      },
      async checkpoints(log) {
        const rows = await names.query<HolderRow>(log, logStatements.holders, [])
        return rows.map(({ name, partition, position }) => ({
          group: name,
          partition,
          position: position ?? undefined,
        }))
      },
    },
    async stats(log, group) {
      const [row] = await names.query<StatsRow>(log, logStatements.stats, [group])
      const { waiting, oldest_ms, members } = row as StatsRow
      return { waiting, oldestMs: Math.round(oldest_ms), members }
    },
  }
}

type HeartbeatRow = [number, number[], [number, number, Position | null][]]
interface HolderRow {
  readonly name: string
  readonly partition: number
  readonly position: Position | null
}
interface StatsRow {
  readonly waiting: number
  readonly oldest_ms: number
  readonly members: number
}

const encodeClaims = (claims: readonly PartitionClaim[]): string =>
  JSON.stringify(claims.map(({ number, epoch }) => ({ p: number, e: epoch })))
