/**
 * The consumer groups of logs in one SQLite file. Their writes are not synced, so a power cut can lose the latest checkpoints,
 * and entries are then read again.
 */
import type { SqlFile, SqlStatement } from '../../../runtime/sql.ts'
import type { LogGroups } from '../../shared/logs/log-engine.ts'
import type { ClockReading } from '../due-clock.ts'
import { positionOf } from './entries.ts'
import {
  attendStatements,
  commitStatement,
  leaveStatement,
  releaseStatement,
  statsStatement,
} from './group-statements.ts'
import type { SqliteLogNames } from './names.ts'

export function sqliteLogGroups(
  file: SqlFile,
  names: SqliteLogNames,
  reading: () => ClockReading,
): LogGroups {
  /** The members in this process whose arrival has been announced to the others. */
  const known = new Set<string>()
  async function change(log: string, statement: SqlStatement): Promise<void> {
    const hints = [names.membersTopic(log)]
    await file.run({ statements: [statement], durability: 'relaxed', hints })
  }
  return {
    async heartbeat(log, group, attendance) {
      const { id } = await names.log(log)
      const statements = attendStatements(id, group, attendance, reading())
      const isNew = !known.has(attendance.member)
      const hints = isNew ? [names.membersTopic(log)] : []
      const { results } = await file.run({ statements, durability: 'relaxed', hints })
      known.add(attendance.member)
      const [kept, taken, share] = results.slice(-3)
      return {
        share: Number(share?.rows[0]?.share),
        kept: (kept?.rows ?? []).map(({ partition }) => Number(partition)),
        taken: (taken?.rows ?? []).map(({ partition, epoch, position }) => {
          const number = Number(partition)
          const from = position == null ? undefined : positionOf(Number(position))
          return { number, epoch: Number(epoch), position: from }
        }),
      }
    },
    async commit(log, group, checkpoints) {
      const { id } = await names.log(log)
      const statements = checkpoints.map((one) =>
        commitStatement(id, group, one, Number(one.position)),
      )
      const { results } = await file.run({ statements, durability: 'relaxed' })
      return results.map(({ changes }) => changes === 1)
    },
    release: async (log, group, holdings) =>
      change(log, releaseStatement((await names.log(log)).id, group, holdings)),
    async leave(log, group, member) {
      known.delete(member)
      await change(log, leaveStatement((await names.log(log)).id, group, member))
    },
    async stats(log, group) {
      const now = reading()
      const statements = [statsStatement((await names.log(log)).id, group, now)]
      const { results } = await file.run({ statements, mode: 'read' })
      const { waiting, oldest_ms, members } = results[0]?.rows[0] ?? {}
      const oldestMs = oldest_ms == null ? 0 : Math.max(0, now.wallMs - Number(oldest_ms))
      return { waiting: Number(waiting), oldestMs, members: Number(members) }
    },
  }
}
