/**
 * Hints for jobs over `NOTIFY`. A transaction that notifies holds a lock of the whole server while it commits, so hints are sent
 * after the commit that they announce, several together. One that a crash loses is made up for by a poll.
 */
import type { JobHint } from '../../../ports/jobs/job-store.ts'
import type { Timer, Timers } from '../../../runtime/clock.ts'
import { topicSubscribers } from '../../../runtime/notifier.ts'
import { keptSubscription } from '../../shared/kept-subscription.ts'
import { digest, type PostgresConnection } from '../client.ts'

export interface Hints {
  give(scope: string, hints: Iterable<JobHint>): void
  /** Jobs of this scope wait long for a worker. If hints are frequent, its `ready` and `changed` are sent less often for a moment. */
  onBacklog(scope: string): void
  /** Gives `ready` when this transaction of a user has committed. */
  giveAfter(scope: string, transactionId: string): void
  watch(scope: string, hint: JobHint, wake: () => void): () => void
  /** Waits for those on their way: a script that adds a job and stops must still wake the workers. */
  close(): Promise<void>
}

const channel = 'holdfast_job'
const NOTIFY = 'select count(pg_notify($1::text, hint))::int from unnest($2::text::text[]) as hint'
const pauseMs = 5
/** With a backlog, no worker is idle and results are late anyway, but the processor is short. */
const backlogPauseMs = 25
/** A `NOTIFY` in the user's transaction would forbid `PREPARE TRANSACTION`, so its end is polled for. */
const ENDED = `
  select id::text from unnest($1::text::bigint[]) as id where txid_visible_in_snapshot(id, txid_current_snapshot())`
const commitPollMs = { first: 5, last: 200 } as const

export function postgresHints(connection: PostgresConnection, timers: Timers): Hints {
  const digests = new Map<string, string>()
  const pending = new Set<string>()
  /** The scopes to which each open transaction has added jobs. */
  const uncommitted = new Map<string, Set<string>>()
  const backlogged = new Set<string>()
  const postponed = new Set<string>()
  let sending: Promise<unknown> = Promise.resolve()
  let isResting = false
  let commitPoll: { readonly timer: Timer; readonly pauseMs: number } | undefined
  let isClosed = false
  let unsubscribe: (() => void) | undefined
  const watchers = topicSubscribers(() => {
    if (watchers.size > 0) unsubscribe ??= subscribe()
    else [, unsubscribe] = [unsubscribe?.(), undefined]
  })
  const subscribe = (): (() => void) =>
    keptSubscription(timers, watchers.notifyAll, (missed) =>
      connection.listen(channel, { message: watchers.notify, missed }),
    )

  function textOf(scope: string, hint: JobHint): string {
    const known = digests.get(scope) ?? digest(scope)
    digests.set(scope, known)
    return `${hint} ${known}`
  }

  function send(): void {
    isResting = pending.size > 0
    if (!isResting) return
    const rest = (): unknown => timers.schedule(pauseMs, send, { background: true })
    // The statement before this one has reported an outage, or the next one will.
    sending = connection.query(NOTIFY, [channel, [...pending]]).then(rest, rest)
    pending.clear()
  }

  function give(scope: string, hints: Iterable<JobHint>): void {
    for (const hint of hints) {
      const queue = hint !== 'interrupted' && backlogged.has(scope) ? postponed : pending
      queue.add(textOf(scope, hint))
    }
    if (!isResting) send()
  }

  function endBacklogPause(): void {
    for (const text of postponed) pending.add(text)
    postponed.clear()
    backlogged.clear()
    if (!isResting) send()
  }

  function onBacklog(scope: string): void {
    if (backlogged.size === 0) {
      if (!isResting) return
      timers.schedule(backlogPauseMs, endBacklogPause, { background: true })
    }
    backlogged.add(scope)
  }

  function pollCommitsIn(waitMs: number): void {
    if (isClosed || (commitPoll !== undefined && commitPoll.pauseMs <= waitMs)) return
    commitPoll?.timer.cancel()
    const timer = timers.schedule(waitMs, () => void pollCommits(waitMs), { background: true })
    commitPoll = { timer, pauseMs: waitMs }
  }

  async function pollCommits(waitedMs: number): Promise<void> {
    commitPoll = undefined
    const open = [...uncommitted.keys()]
    const ended = await connection.query<{ id: string }>(ENDED, [open]).then(
      (rows) => rows.map(({ id }) => id),
      () => open, // workers poll, too
    )
    for (const id of ended) {
      for (const scope of uncommitted.get(id) ?? []) give(scope, ['ready'])
      uncommitted.delete(id)
    }
    if (uncommitted.size > 0) pollCommitsIn(Math.min(commitPollMs.last, 2 * waitedMs))
  }

  return {
    give,
    onBacklog,
    giveAfter(scope, transactionId) {
      const scopes = uncommitted.get(transactionId) ?? new Set()
      uncommitted.set(transactionId, scopes.add(scope))
      pollCommitsIn(commitPollMs.first)
    },
    watch: (scope, hint, wake) => watchers.add(textOf(scope, hint), wake),
    async close() {
      isClosed = true
      commitPoll?.timer.cancel()
      for (const scopes of uncommitted.values())
        for (const scope of scopes) pending.add(textOf(scope, 'ready'))
      const before = sending
      endBacklogPause()
      if (pending.size > 0) send()
      await Promise.all([before, sending])
    },
  }
}
