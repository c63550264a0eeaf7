/**
 * Passes the log of a table to one follower, such as a cache, at least once and in order.
 *
 * One process polls, and the others stand by. Its claim only saves work, because batches may be applied twice. The claim is in the
 * follower's row and not a lease of the node, so that invalidation does not depend on a further engine.
 *
 * The follower's row has its cursor, `applied`. `head` is the last batch of the log. At the head, a poll first appends the rows of the
 * triggers as a new batch (`change-log.ts`). It applies the batch, and only then moves the cursor, by compare-and-set.
 *
 * A follower with `onLag`, such as a cache, is also told when it is behind, so that its readers use the source meanwhile. If a backlog lasts
 * for `catchUpMs`, or the triggers are missing, the cursor is set to `beforeLog`. Batches are then only appended, and when the backlog is
 * over the follower gets one reset.
 */

import type { HoldfastNode } from '../../core/ports/node.ts'
import type { Timer } from '../../core/runtime/clock.ts'
import { type Outage, trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { type Batch, ChangeLog, rowsMax } from './change-log.ts'
import { type FollowerRow, followerRows, type ReadFollowerRow } from './follower-rows.ts'
import type { TableState } from './monitor.ts'
import type { Feed } from './options.ts'
import type { Queries } from './tables.ts'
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
/** The rows of this many batches are no queue, because those of the last batch may still be there. */
const queueBatches = 2
/** No batch follows it, so the follower gets a reset. */
const beforeLog = -1

/** At most `everyMs` later, and aligned to the clock, so that the followers of a process poll together. */
function nextPollMs(nowMs: number, everyMs: number): number {
  const alignmentMs = Math.min(everyMs, 1_000)
  return Math.floor((nowMs + everyMs) / alignmentMs) * alignmentMs
}

type MonitoredTable = FollowedTable & { readonly state: TableState }

export async function startFollower(table: MonitoredTable, follower: Follower): Promise<Following> {
  return new Poller(table, follower).start()
}

class Poller {
  readonly #table: MonitoredTable
  readonly #follower: Follower
  readonly #node: HoldfastNode
  readonly #queries: Queries
  readonly #feed: Feed
  readonly #everyMs: number
  readonly #log: ChangeLog
  readonly #readRow: ReadFollowerRow
  /** The name of this process in the claim. */
  readonly #holder: string
  readonly #outage: Outage
  /** Monotonic times. */
  readonly #due = { renewal: 0, poll: 0, trim: 0 }
  #isHolder = false
  /** The cursor at which this process failed. Standing by is no recovery until another has moved it. */
  #stuckAt: number | undefined
  #laggingSinceMs: number | undefined
  /** The follower is behind until it has applied this batch. */
  #caughtUpAt = 0

  constructor(table: MonitoredTable, follower: Follower) {
    this.#table = table
    this.#follower = follower
    const { name, stopping } = follower
    const { node, queries, feed, options } = table
    this.#node = node
    this.#queries = queries
    this.#feed = feed
    const { everyMs = queries.dialect === 'postgres' ? 40 : 200 } = options
    this.#everyMs = everyMs
    this.#log = new ChangeLog(queries, feed.id, () => this.#newId())
    this.#readRow = followerRows(table)
    this.#holder = this.#newId()
    this.#outage = trackOutage(node, {
      task: `table changes "${feed.name}" for ${name}`,
      signal: stopping,
    })
  }

  async start(): Promise<Following> {
    const [oldest] = await this.#queries.read(
      'SELECT min(batch) AS batch FROM holdfast_change_log WHERE feed = ?',
      this.#feed.id,
    )
    await this.#register(
      this.#follower.start === 'reset' ? beforeLog : Number(oldest?.batch ?? 1) - 1,
    )
    const firstPoll = this.#tryStep()
    return {
      firstPoll,
      ended: firstPoll.then((firstPauseMs) => this.#run(firstPauseMs)),
      isHolder: () => this.#isHolder,
    }
  }

  #newId(): string {
    const { random } = this.#node.runtime
    return random.id('table-changes')
  }

  #update(
    assignments: string,
    condition: string,
    ...values: (string | number)[]
  ): Promise<boolean> {
    return this.#queries.write(
      `UPDATE holdfast_change_follower SET ${assignments} WHERE (${condition}) AND feed = ? AND name = ?`,
      ...values,
      this.#feed.id,
      this.#follower.name,
    )
  }

  #register(batch: number): Promise<boolean> {
    const { time, ago } = this.#queries
    return this.#queries.insertMissing(
      `holdfast_change_follower (feed, name, batch, holder, at) VALUES (?, ?, ?, '', ${time})`,
      this.#feed.id,
      this.#follower.name,
      batch,
      ago(0),
    )
  }

  /** Tells the follower whether it is behind. @returns whether changes are queueing. */
  async #checkLag(applied: number, head: number, hasRows: boolean): Promise<boolean> {
    const { onLag } = this.#follower
    if (onLag === undefined) return false
    const hasWork = applied !== head || hasRows
    const hasQueue =
      hasWork && (await isLagging(this.#queries, this.#feed.id, applied, this.#everyMs + lateMs))
    // The end of a queue is too short to count as one, but has changes that readers have already seen in the source.
    if (hasQueue) this.#caughtUpAt = Number.POSITIVE_INFINITY
    else this.#caughtUpAt = hasWork ? Math.min(this.#caughtUpAt, head + queueBatches) : 0
    onLag(applied < this.#caughtUpAt || !this.#table.state.hasTriggers)
    return hasQueue
  }

  /** Whether the follower should apply nothing for now, and get a reset later. */
  #shouldSkip(applied: number, hasQueue: boolean): boolean {
    const { clock } = this.#node.runtime
    const nowMs = clock.monotonicMs()
    this.#laggingSinceMs = hasQueue ? (this.#laggingSinceMs ?? nowMs) : undefined
    if (this.#follower.onLag !== undefined && !this.#table.state.hasTriggers) return true
    if (this.#laggingSinceMs === undefined) return false
    return applied === beforeLog || nowMs - this.#laggingSinceMs > catchUpMs
  }

  /** Takes or renews the claim. @returns whether this process has it. */
  async #claim(): Promise<boolean> {
    const { time, ago } = this.#queries
    // A process that stands by only reads.
    if (!this.#isHolder) {
      const row = await this.#readRow({ feed: this.#feed.id, name: this.#follower.name })
      if (row?.applied !== this.#stuckAt) this.#stuckAt = undefined
      if (row === undefined) await this.#register(beforeLog)
      else if (isClaimedByOther(row, this.#holder)) {
        await this.#checkLag(row.applied, row.head, row.hasRows)
        return false
      }
    }
    const isFree = `holder IN ('', ?) OR at NOT BETWEEN ${time} AND ${time}`
    const values = [this.#holder, ago(claimMs), ago(-claimMs)]
    return this.#update(`holder = ?, at = ${time}`, isFree, this.#holder, ago(0), ...values)
  }

  async #release(): Promise<void> {
    if (!this.#isHolder) return
    this.#isHolder = false
    this.#laggingSinceMs = undefined
    await this.#update("holder = ''", 'holder = ?', this.#holder).catch(() => {}) // the claim expires
  }

  async #keepClaimDuring(work: Promise<void>): Promise<void> {
    const { timers } = this.#node.runtime
    const { time, ago } = this.#queries
    const schedule = (): Timer => timers.schedule(renewMs, renew, { background: true })
    const renew = (): void => {
      timer = schedule()
      this.#update(`at = ${time}`, 'holder = ?', ago(0), this.#holder).catch(this.#outage.failed)
    }
    let timer = schedule()
    await work.finally(() => timer.cancel())
  }

  /** Applies at most one batch. @returns whether more are waiting. */
  async #poll(): Promise<boolean> {
    const { name, hasTimeLimit, apply, onLag } = this.#follower
    const row = await this.#readRow({ feed: this.#feed.id, name })
    if (row === undefined) return false
    const { applied, head, hasRows } = row
    this.#stuckAt = undefined
    const hasQueue = await this.#checkLag(applied, head, hasRows)
    if (this.#shouldSkip(applied, hasQueue)) {
      if (applied !== beforeLog) await this.#skipBacklog(applied)
      if (hasRows) await this.#log.append(head)
      return hasQueue
    }
    if (applied === head && !hasRows) return false
    const batch = await this.#nextBatch(applied, head)
    // Another follower may just have appended those rows.
    if (batch === undefined) return hasRows
    this.#stuckAt = applied
    await (hasTimeLimit ? this.#keepClaimDuring(apply(batch)) : apply(batch))
    this.#stuckAt = undefined
    await this.#moveCursor(applied, batch.number)
    // This process has appended the batch, so it knows whether committed rows are left.
    if (applied === head)
      this.#caughtUpAt = this.#log.hasBacklog() ? Math.max(this.#caughtUpAt, head + 2) : 0
    onLag?.(batch.number < this.#caughtUpAt || !this.#table.state.hasTriggers)
    return applied !== head || this.#log.hasBacklog()
  }

  /** The stored cursor makes every process read the source, and whichever holds the claim later applies the reset. */
  async #skipBacklog(applied: number): Promise<void> {
    const isMoved = await this.#moveCursor(applied, beforeLog)
    if (isMoved)
      this.#node.observer.event('tableChangesSkipped', {
        name: this.#feed.name,
        follower: this.#follower.name,
      })
  }

  async #nextBatch(applied: number, head: number): Promise<Batch | undefined> {
    if (applied === head) return this.#log.append(head)
    const stored = await this.#log.read(applied + 1)
    // A reset stands for the batches that have been trimmed.
    return stored ?? { number: head, id: this.#newId(), changes: [{ kind: 'reset' }] }
  }

  #moveCursor(from: number, to: number): Promise<boolean> {
    return this.#update('batch = ?', 'batch = ?', to, from)
  }

  /** @returns the pause before the next step. */
  async #step(): Promise<number> {
    const { clock } = this.#node.runtime
    const nowMs = clock.monotonicMs()
    if (!this.#isHolder || nowMs >= this.#due.renewal) {
      this.#isHolder = await this.#claim()
      this.#due.renewal = nowMs + renewMs
    }
    if (!this.#isHolder) return Math.ceil(nextPollMs(nowMs, standbyMs) - clock.monotonicMs())
    if (nowMs >= this.#due.poll) {
      const hasMore = await this.#poll()
      if (!hasMore) this.#due.poll = nextPollMs(nowMs, this.#everyMs)
    }
    if (nowMs >= this.#due.trim) {
      this.#due.trim = nowMs + trimEveryMs
      await this.#log.trim()
    }
    return Math.ceil(Math.min(this.#due.poll, this.#due.renewal) - clock.monotonicMs())
  }

  async #tryStep(): Promise<number> {
    try {
      const pauseMs = await this.#outage.watch(this.#step())
      if (this.#stuckAt === undefined) this.#outage.recovered()
      return pauseMs
    } catch (error) {
      this.#outage.failed(error)
      // A process that can reach the follower's engine gets its turn.
      await this.#release()
      return renewMs
    }
  }

  async #run(firstPauseMs: number): Promise<void> {
    const { timers } = this.#node.runtime
    const { stopping } = this.#follower
    for (let pauseMs = firstPauseMs; ; pauseMs = await this.#tryStep()) {
      // Also in a backlog, because a synchronous SQLite would otherwise block the event loop.
      const paused = sleep(timers, Math.max(1, pauseMs), { signal: stopping, background: true })
      await paused.catch(() => {}) // it is stopping
      if (stopping.aborted) return this.#release()
    }
  }
}

/** A claim from the future counts only briefly, because the clock may have been set back. */
const isClaimedByOther = ({ holder, ageMs }: FollowerRow, self: string): boolean =>
  holder !== '' && holder !== self && Math.abs(ageMs) <= claimMs

/** Whether rows are queueing, or the batch after `applied` is older than `lateMs`. */
async function isLagging(
  { dialect, read, time, ago }: Queries,
  feed: string,
  applied: number,
  lateMs: number,
): Promise<boolean> {
  const rows = queueBatches * rowsMax
  // See `lastSeqSql` for the subquery.
  const offset = dialect === 'postgres' ? `(SELECT ${rows})` : rows
  const [row] = await read(
    `SELECT (SELECT seq FROM holdfast_change WHERE feed = ? ORDER BY seq DESC LIMIT 1 OFFSET ${offset}) AS waiting,
      (SELECT batch FROM holdfast_change_log WHERE feed = ? AND batch = ? AND at < ${time}) AS late`,
    feed,
    feed,
    applied + 1,
    ago(lateMs),
  )
  return row?.waiting !== null || row.late !== null
}
