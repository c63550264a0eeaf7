/**
 * The consumer groups of logs in MySQL and MariaDB. Each method calls one procedure of `../routines/logs.sql`.
 */
import type { Position } from '../../../core/ports/log-store.ts'
import { createPollBatcher } from '../../../core/primitives/calls/shared-polls.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { compareText } from '../../shared/cache/batched-leases.ts'
import type { LogGroups, PartitionClaim } from '../../shared/logs/log-engine.ts'
import type { MysqlStatements } from '../client.ts'
import { formatPosition, type LogAccess } from './entries.ts'
import type { LogHandle, NumericColumn, Watermark } from './handles.ts'

interface ClaimRow {
  readonly part: number
  readonly epoch: NumericColumn
  readonly seq: NumericColumn | null
}
type Partitions = readonly Pick<ClaimRow, 'part'>[]
type HeartbeatRows = [
  share: [{ due: number }],
  kept: Partitions,
  ...taken: [ClaimRow][],
  latest: Watermark[],
]
type StatsRows = [[Record<'waiting' | 'oldest_ms' | 'members', NumericColumn>]]

// `holdfast_log_sweep` explains holders.
const fromGroup = 'from holdfast_log l join holdfast_log_group g on g.log in (l.id, -l.id)'
const statements = {
  isHolder: `select 1 ${fromGroup} where l.name = ? and g.name = ? and g.log < 0`,
  addHolder: 'insert ignore into holdfast_log_group (log, name) values (?, ?)',
  removeHolder: `delete g ${fromGroup} where l.name = ? and g.name = ? and g.log < 0`,
  holders: `select g.name, c.part, c.seq from holdfast_log l
    join holdfast_log_group h on h.log = -l.id
    join holdfast_log_group g on g.log = l.id and g.name = h.name
    join holdfast_log_claim c on c.group_id = g.id where l.name = ?`,
  deleteGroup: `delete g, c, m ${fromGroup}
    left join holdfast_log_claim c on c.group_id = g.id
    left join holdfast_log_member m on m.group_id = g.id where l.name = ? and g.name = ?`,
}

const encodeClaims = (
  claims: readonly (PartitionClaim & { readonly position?: Position })[],
): string =>
  JSON.stringify(claims.map(({ number, epoch, position = 0 }) => [number, epoch, Number(position)]))

/** Drops the claims from before a reset. The server may still have their epochs, but their positions are invalid. */
const currentClaims = <Claim extends PartitionClaim>(
  { epochs }: LogHandle,
  group: string,
  claims: readonly Claim[],
): readonly Claim[] =>
  claims.filter(({ number, epoch }) => epochs.get(`${number}:${group}`) === epoch)

interface Renewal {
  readonly log: number
  readonly group: string
  readonly member: string
  readonly ttlMs: number
  readonly keeps: readonly PartitionClaim[]
}

/** @returns for each member whether it has exactly its share, and so needs no other heartbeat. */
async function renewAll(urgent: MysqlStatements, renewals: readonly Renewal[]): Promise<boolean[]> {
  const inLockOrder = renewals
    .map((renewal, n) => ({ n, kept: renewal.keeps.length, ...renewal }))
    .sort((a, b) => a.log - b.log || compareText(a.group, b.group))
  const [rows] = await urgent.call('holdfast_log_renew', [JSON.stringify(inLockOrder)])
  const balanced = new Set((rows as { n: number }[]).map(({ n }) => n))
  return renewals.map((_, n) => balanced.has(n))
}

/** @param notify wakes the members in this process, so that they need not wait for their next poll. */
export function mysqlLogGroups(
  { connection, logs }: LogAccess,
  notify: (log: string) => void,
  timers: Timers,
): LogGroups {
  const { urgent } = connection
  const renew = createPollBatcher<Renewal, boolean>(timers, (all) => renewAll(urgent, all))
  return {
    heartbeat: (log, group, { member, ttlMs, begin, starts = [], keeps, ends }) =>
      logs.use(log, async (handle) => {
        // A member that keeps exactly its share needs only a renewal, which is batched with those of other groups.
        const current = currentClaims(handle, group, keeps)
        const mayBeBalanced = ends.length === 0 && current.length > 0
        const renewal = { log: handle.id, group, member, ttlMs, keeps: current }
        if (mayBeBalanced && (await renew(renewal)))
          return { share: current.length, kept: current.map(({ number }) => number), taken: [] }
        const values = [
          group,
          member,
          ttlMs,
          Number(begin === 'newest'),
          JSON.stringify(starts.map(Number)),
          encodeClaims(current),
          encodeClaims(currentClaims(handle, group, [...keeps, ...ends])),
        ]
        const [[{ due }], kept, ...rest] = await handle.call<HeartbeatRows>(
          urgent,
          'holdfast_log_attend_verified',
          ...values,
        )
        handle.advanceWatermark((rest.at(-1) as Watermark[])[0])
        const taken = (rest.slice(0, -1) as [ClaimRow][]).map(([{ part, epoch, seq }]) => ({
          number: part,
          epoch: Number(epoch),
          position: seq === null ? undefined : formatPosition(seq),
        }))
        for (const { number, epoch } of taken) handle.epochs.set(`${number}:${group}`, epoch)
        return { share: due, kept: kept.map(({ part }) => part), taken }
      }),
    commit: (log, group, checkpoints) =>
      logs.use(log, async (handle) => {
        const json = encodeClaims(currentClaims(handle, group, checkpoints))
        const [committed] = await handle.call<[Partitions]>(
          urgent,
          'holdfast_log_commit_verified',
          group,
          json,
        )
        return checkpoints.map(({ number }) => committed.some(({ part }) => part === number))
      }),
    async release(log, group, claims) {
      await logs.use(log, (handle) =>
        handle.call(
          connection,
          'holdfast_log_release_verified',
          group,
          encodeClaims(currentClaims(handle, group, claims)),
        ),
      )
      notify(log)
    },
    async leave(log, group, member) {
      await logs.use(log, (handle) =>
        handle.call(connection, 'holdfast_log_leave_verified', group, member),
      )
      notify(log)
    },
    async deleteGroup(log, group) {
      await logs.use(log, ({ name }) => connection.query(statements.deleteGroup, [name, group]))
    },
    holders: {
      set: (log, group, isHolder) =>
        logs.use(log, async (handle) => {
          const values = [handle.name, group]
          // Even an insert that does nothing uses up an id.
          const wasHolder = (await urgent.query(statements.isHolder, values)).length > 0
          if (wasHolder === isHolder) return
          await handle.call(urgent, 'holdfast_log_latest_verified')
          if (isHolder) await urgent.query(statements.addHolder, [-handle.id, group])
          else await urgent.query(statements.removeHolder, values)
        }),
      async checkpoints(log) {
        type Row = Pick<ClaimRow, 'part' | 'seq'> & { readonly name: string }
        const rows = await logs.use(log, ({ name }) =>
          connection.query<Row>(statements.holders, [name]),
        )
        return rows.map(({ name, part, seq }) => ({
          group: name,
          partition: part,
          position: seq === null ? undefined : formatPosition(seq),
        }))
      },
    },
    async stats(log, group) {
      const [[row]] = await logs.use(log, (handle) =>
        handle.call<StatsRows>(connection, 'holdfast_log_stats_verified', group),
      )
      const { waiting, oldest_ms, members } = row
      return { waiting: Number(waiting), oldestMs: Number(oldest_ms), members: Number(members) }
    },
  }
}
