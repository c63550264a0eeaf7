/**
 * Passes the log of a table to one follower, such as a cache, at least once and in order.
 *
 * One process polls, and the others stand by. Its claim only saves work, because batches may be applied twice. The claim is in the
 * follower's row and not a lease of the node, so that invalidation does not depend on a further engine.
 */
import type { Timer } from '../../core/runtime/clock.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { type Batch, createChangeLog, lastBatchSql, lastSeqSql } from './change-log.ts'
import type { FollowedTable } from './triggers/install.ts'

export interface Follower {
  /** Stored. Processes that give the same name share the work. */
  readonly name: string
  /** What a new follower gets first: a reset, or the batches that are still in the log. */
  readonly start: 'reset' | 'oldest'
  readonly stopping: AbortSignal
  /** Whether `apply` limits its own time. The claim is then renewed while it runs, so a slow batch is not applied twice. */
  readonly hasTimeLimit?: boolean
  /** Repeated until it succeeds. */
  apply(batch: Batch): Promise<void>
}

/** Neither promise rejects. */
export interface Following {
  readonly firstPoll: Promise<unknown>
  /** After `stopping`, once another process can take over. */
  readonly ended: Promise<void>
  /** Whether this process is the one that polls. */
  isHolder(): boolean
}

/** How long after a crash another process may take over. */
export const claimMs = 3_000
const renewMs = 1_000
const standbyMs = 500
const trimEveryMs = 4_000
/** No batch follows it, so the follower gets a reset. */
const beforeLog = -1

export async function startFollower(
  { node, queries, feed, options }: FollowedTable,
  { name, start, stopping, hasTimeLimit, apply }: Follower,
): Promise<Following> {
  const { clock, timers, random } = node.runtime
  const { read, write, time, ago } = queries
  const { everyMs = queries.dialect === 'postgres' ? 40 : 200 } = options
  const newId = (): string => random.id('table-changes')
  const log = createChangeLog(queries, feed.id, newId)
  const holder = newId()
  const outage = trackOutage(node, {
    task: `table changes "${feed.name}" for ${name}`,
    signal: stopping,
  })
  const due = { renewal: 0, poll: 0, trim: 0 }
  let isHolder = false
  /** The cursor at which this process failed. Standing by is no recovery until another has moved it. */
  let stuckAt: number | undefined

  const update = (assignments: string, condition: string, ...values: (string | number)[]) =>
    write(
      `UPDATE holdfast_change_follower SET ${assignments} WHERE (${condition}) AND feed = ? AND name = ?`,
      ...values,
      feed.id,
      name,
    )
  const register = (batch: number) =>
    queries.insertMissing(
      `holdfast_change_follower (feed, name, batch, holder, at) VALUES (?, ?, ?, '', ${time})`,
      feed.id,
      name,
      batch,
      ago(0),
    )

  async function claim(): Promise<boolean> {
    const isFree = `holder IN ('', ?) OR at NOT BETWEEN ${time} AND ${time}`
    const values = [holder, ago(claimMs), ago(-claimMs)]
    if (!isHolder) {
      const [row] = await read(
        `SELECT batch, CASE WHEN ${isFree} THEN 1 ELSE 0 END AS free FROM holdfast_change_follower WHERE feed = ? AND name = ?`,
        ...values,
        feed.id,
        name,
      )
      if (Number(row?.batch) !== stuckAt) stuckAt = undefined
      if (row === undefined) await register(beforeLog)
      else if (!Number(row.free)) return false
    }
    return update(`holder = ?, at = ${time}`, isFree, holder, ago(0), ...values)
  }
  async function release(): Promise<void> {
    if (!isHolder) return
    isHolder = false
    await update("holder = ''", 'holder = ?', holder).catch(() => {}) // the claim expires
  }

  async function keepClaimDuring(work: Promise<void>): Promise<void> {
    const schedule = (): Timer => timers.schedule(renewMs, renew, { background: true })
    function renew(): void {
      timer = schedule()
      update(`at = ${time}`, 'holder = ?', ago(0), holder).catch(outage.failed)
    }
    let timer = schedule()
    await work.finally(() => timer.cancel())
  }

  /** Applies at most one batch. @returns whether more are waiting. */
  async function poll(): Promise<boolean> {
    const [row] = await read(
      `SELECT batch, ${lastBatchSql} AS head, ${lastSeqSql} AS waiting
      FROM holdfast_change_follower WHERE feed = ? AND name = ?`,
      feed.id,
      feed.id,
      feed.id,
      name,
    )
    if (row === undefined) return false
    const [applied, head] = [Number(row.batch), Number(row.head)]
    stuckAt = undefined
    if (applied === head && row.waiting === null) return false
    const batch: Batch | undefined =
      applied === head
        ? await log.append(head)
        : ((await log.read(applied + 1)) ?? {
            number: head,
            id: newId(),
            changes: [{ kind: 'reset' }],
          })
    // Another follower may just have appended those rows.
    if (batch === undefined) return row.waiting !== null
    stuckAt = applied
    await (hasTimeLimit ? keepClaimDuring(apply(batch)) : apply(batch))
    stuckAt = undefined
    await update('batch = ?', 'batch = ?', batch.number, applied)
    return applied !== head || log.hasBacklog()
  }

  /** @returns the pause before the next step. */
  async function step(): Promise<number> {
    const nowMs = clock.monotonicMs()
    if (!isHolder || nowMs >= due.renewal) {
      isHolder = await claim()
      due.renewal = nowMs + renewMs
    }
    if (!isHolder) return standbyMs
    if (nowMs >= due.poll && !(await poll())) due.poll = nowMs + everyMs
    if (nowMs >= due.trim) {
      due.trim = nowMs + trimEveryMs
      await log.trim()
    }
    return Math.ceil(Math.min(due.poll, due.renewal) - clock.monotonicMs())
  }
  async function tryStep(): Promise<number> {
    try {
      const pauseMs = await outage.watch(step())
      if (stuckAt === undefined) outage.recovered()
      return pauseMs
    } catch (error) {
      outage.failed(error)
      // A process that can reach the follower's engine gets its turn.
      await release()
      return renewMs
    }
  }

  async function run(firstPauseMs: number): Promise<void> {
    for (let pauseMs = firstPauseMs; ; pauseMs = await tryStep()) {
      // Also in a backlog, because a synchronous SQLite would otherwise block the event loop.
      await sleep(timers, Math.max(1, pauseMs), { signal: stopping, background: true }).catch(
        () => {},
      )
      if (stopping.aborted) return release()
    }
  }

  const [oldest] = await read(
    'SELECT min(batch) AS batch FROM holdfast_change_log WHERE feed = ?',
    feed.id,
  )
  await register(start === 'reset' ? beforeLog : Number(oldest?.batch ?? 1) - 1)
  const firstPoll = tryStep()
  return { firstPoll, ended: firstPoll.then(run), isHolder: () => isHolder }
}
