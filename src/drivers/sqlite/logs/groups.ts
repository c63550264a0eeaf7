/**
 * The consumer groups of logs in one SQLite file. Their writes are not synced, so a power cut can lose the latest checkpoints,
 * and entries are then read again.
 */
import type { SqlFile, SqlStatement } from '../../../core/runtime/sql.ts'
import type { LogGroups } from '../../shared/logs/log-engine.ts'
import type { ClockReading } from '../due-clock.ts'
import { formatPosition } from './entries.ts'
import {
  commitStatement,
  deleteGroupStatements,
  heartbeatStatements,
  holderCheckpointsSql,
  holderStatement,
  leaveStatement,
  releaseStatement,
  statsStatement,
} from './group-statements.ts'
import type { SqliteLogNames } from './names.ts'

export function sqliteLogGroups(
  file: SqlFile,
  names: SqliteLogNames,
  readClock: () => ClockReading,
): LogGroups {
  /** The members in this process whose arrival has been announced to the others. */
  const announced = new Set<string>()
  async function changeAndNotify(log: string, statement: SqlStatement): Promise<void> {
    const hints = [names.membersTopic(log)]
    await file.run({ statements: [statement], durability: 'relaxed', hints })
  }
  return {
    async heartbeat(log, group, request) {
      const { id } = await names.resolve(log)
      const statements = heartbeatStatements(id, group, request, readClock())
      const isNew = !announced.has(request.member)
      const hints = isNew ? [names.membersTopic(log)] : []
      const { results } = await file.run({ statements, durability: 'relaxed', hints })
      announced.add(request.member)
      const [kept, taken, share] = results.slice(-3)
      return {
        share: Number(share?.rows[0]?.share),
        kept: (kept?.rows ?? []).map(({ partition }) => Number(partition)),
        taken: (taken?.rows ?? []).map(({ partition, epoch, position }) => {
          const number = Number(partition)
          const from = position == null ? undefined : formatPosition(Number(position))
          return { number, epoch: Number(epoch), position: from }
        }),
      }
    },
    async commit(log, group, checkpoints) {
      const { id } = await names.resolve(log)
      const statements = checkpoints.map((checkpoint) =>
        commitStatement(id, group, checkpoint, Number(checkpoint.position)),
      )
      const { results } = await file.run({ statements, durability: 'relaxed' })
      return results.map(({ changes }) => changes === 1)
    },
    release: async (log, group, claims) =>
      changeAndNotify(log, releaseStatement((await names.resolve(log)).id, group, claims)),
    async leave(log, group, member) {
      announced.delete(member)
      await changeAndNotify(log, leaveStatement((await names.resolve(log)).id, group, member))
    },
    async deleteGroup(log, group) {
      await file.run({ statements: deleteGroupStatements((await names.resolve(log)).id, group) })
    },
    holders: {
      async set(log, group, isHolder) {
        const statements = [holderStatement((await names.resolve(log)).id, group, isHolder)]
        await file.run({ statements, durability: 'relaxed' })
      },
      async checkpoints(log) {
        const statements = [
          { sql: holderCheckpointsSql, parameters: [(await names.resolve(log)).id] },
        ]
        const { results } = await file.run({ statements, mode: 'read' })
        return (results[0]?.rows ?? []).map(({ name, partition, position }) => ({
          group: String(name),
          partition: Number(partition),
          position: position == null ? undefined : formatPosition(Number(position)),
        }))
      },
    },
    async stats(log, group) {
      const now = readClock()
      const statements = [statsStatement((await names.resolve(log)).id, group, now)]
      const { results } = await file.run({ statements, mode: 'read' })
      const { waiting, oldest_ms, members } = results[0]?.rows[0] ?? {}
      const oldestMs = oldest_ms == null ? 0 : Math.max(0, now.wallMs - Number(oldest_ms))
      return { waiting: Number(waiting), oldestMs, members: Number(members) }
    },
  }
}
