/**
 * Passes the log of a table to one follower, such as a cache, at least once and in order.
 *
 * One process polls, and the others stand by. Its claim only saves work, because batches may be applied twice. The claim is in the
 * follower's row and not a lease of the node, so that invalidation does not depend on a further engine.
 */
import type { Timer } from '../../core/runtime/clock.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { type Batch, createChangeLog } from './change-log.ts'
import { followerRows } from './follower-rows.ts'
import { isLagging, queueBatches } from './lag.ts'
import type { TableState } from './monitor.ts'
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
  /**
   * For a follower whose reset is cheap. Every process is told whether there is evidence that the follower is behind, and a
   * long backlog is replaced by one reset. An unreachable database is no evidence.
   */
  onLag?(isBehind: boolean): void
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
/** A follower is behind if a batch has waited this long beyond a poll. */
const lateMs = 1_000
/** How long a follower with `onLag` works through a backlog before it skips the rest. */
const catchUpMs = 2_000
/** No batch follows it, so the follower gets a reset. */
const beforeLog = -1

/** At most `everyMs` later, and aligned to the clock, so that the followers of a process poll together. */
function nextPollMs(nowMs: number, everyMs: number): number {
  const alignmentMs = Math.min(everyMs, 1_000)
  return Math.floor((nowMs + everyMs) / alignmentMs) * alignmentMs
}

export async function startFollower(
  table: FollowedTable & { readonly state: TableState },
  { name, start, stopping, hasTimeLimit, apply, onLag }: Follower,
): Promise<Following> {
  const { node, queries, feed, options, state } = table
  const { clock, timers, random } = node.runtime
  const { read, write, time, ago } = queries
  const { everyMs = queries.dialect === 'postgres' ? 40 : 200 } = options
  const newId = (): string => random.id('table-changes')
  const log = createChangeLog(queries, feed.id, newId)
  const readRow = followerRows(table)
  const holder = newId()
  const outage = trackOutage(node, {
    task: `table changes "${feed.name}" for ${name}`,
    signal: stopping,
  })
  const due = { renewal: 0, poll: 0, trim: 0 }
  let isHolder = false
  /** The cursor at which this process failed. Standing by is no recovery until another has moved it. */
  let stuckAt: number | undefined
  let laggingSinceMs: number | undefined
  /** The follower is behind until it has applied this batch. */
  let caughtUpAt = 0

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

  /** Tells the follower whether it is behind. @returns whether changes are queueing. */
  async function checkLag(applied: number, head: number, hasRows: boolean): Promise<boolean> {
    if (onLag === undefined) return false
    const hasWork = applied !== head || hasRows
    const hasQueue = hasWork && (await isLagging(queries, feed.id, applied, everyMs + lateMs))
    // The end of a queue is too short to count as one, but has changes that readers have already seen in the source.
    if (hasQueue) caughtUpAt = Number.POSITIVE_INFINITY
    else caughtUpAt = hasWork ? Math.min(caughtUpAt, head + queueBatches) : 0
    onLag(applied < caughtUpAt || !state.hasTriggers)
    return hasQueue
  }
  /** Whether the follower should apply nothing for now, and get a reset later. */
  function shouldSkip(applied: number, hasQueue: boolean): boolean {
    const nowMs = clock.monotonicMs()
    laggingSinceMs = hasQueue ? (laggingSinceMs ?? nowMs) : undefined
    if (onLag !== undefined && !state.hasTriggers) return true
    return hasQueue && (applied === beforeLog || nowMs - (laggingSinceMs ?? nowMs) > catchUpMs)
  }

  async function claim(): Promise<boolean> {
    if (!isHolder) {
      const row = await readRow({ feed: feed.id, name })
      if (row?.applied !== stuckAt) stuckAt = undefined
      if (row === undefined) await register(beforeLog)
      else if (!['', holder].includes(row.holder) && Math.abs(row.ageMs) <= claimMs) {
        await checkLag(row.applied, row.head, row.hasRows)
        return false
      }
    }
    const isFree = `holder IN ('', ?) OR at NOT BETWEEN ${time} AND ${time}`
    const values = [holder, ago(claimMs), ago(-claimMs)]
    return update(`holder = ?, at = ${time}`, isFree, holder, ago(0), ...values)
  }
  async function release(): Promise<void> {
    if (!isHolder) return
    isHolder = false
    laggingSinceMs = undefined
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
    const row = await readRow({ feed: feed.id, name })
    if (row === undefined) return false
    const { applied, head, hasRows } = row
    stuckAt = undefined
    const hasQueue = await checkLag(applied, head, hasRows)
    if (shouldSkip(applied, hasQueue)) {
      // The stored cursor makes every process read the source, and whichever holds the claim later applies the reset.
      if (applied !== beforeLog && (await update('batch = ?', 'batch = ?', beforeLog, applied)))
        node.observer.event('tableChangesSkipped', { name: feed.name, follower: name })
      if (hasRows) await log.append(head)
      return hasQueue
    }
    if (applied === head && !hasRows) return false
    const batch: Batch | undefined =
      applied === head
        ? await log.append(head)
        : ((await log.read(applied + 1)) ?? {
            number: head,
            id: newId(),
            changes: [{ kind: 'reset' }],
          })
    // Another follower may just have appended those rows.
    if (batch === undefined) return hasRows
    stuckAt = applied
    await (hasTimeLimit ? keepClaimDuring(apply(batch)) : apply(batch))
    stuckAt = undefined
    await update('batch = ?', 'batch = ?', batch.number, applied)
    if (applied === head) caughtUpAt = log.hasBacklog() ? Math.max(caughtUpAt, head + 2) : 0
    onLag?.(batch.number < caughtUpAt || !state.hasTriggers)
    return applied !== head || log.hasBacklog()
  }

  /** @returns the pause before the next step. */
  async function step(): Promise<number> {
    const nowMs = clock.monotonicMs()
    if (!isHolder || nowMs >= due.renewal) {
      isHolder = await claim()
      due.renewal = nowMs + renewMs
    }
    if (!isHolder) return Math.ceil(nextPollMs(nowMs, standbyMs) - clock.monotonicMs())
    if (nowMs >= due.poll && !(await poll())) due.poll = nextPollMs(nowMs, everyMs)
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
