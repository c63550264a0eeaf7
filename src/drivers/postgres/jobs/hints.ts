/**
 * Sends and receives job notifications over `NOTIFY`. A payload is the kind of notification and a digest of the scope.
 */
import type { JobHint } from '../../../ports/jobs/job-store.ts'
import { postgresMigrationLock } from '../../../runtime/migrations/sql-statements.ts'
import { topicSubscribers } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { keptSubscription } from '../../shared/kept-subscription.ts'
import { digest, type PostgresConnection } from '../client.ts'
import { type NotificationSender, notificationSender } from '../connection/notification-sender.ts'
import { hintChannel } from './tables.ts'

export type ScopedHint = readonly [scope: string, hint: JobHint]

export interface Hints {
  readonly sender: Pick<NotificationSender, 'isBusy' | 'count' | 'ensure' | 'ensureAfter'>
  payloadOf(scope: string, hint: JobHint): string
  /** Sends the notifications in the background. */
  give(scope: string, hints: Iterable<JobHint>): void
  /** Once the result has settled, the notifications arrive even if this process stops. */
  ensure(hints: readonly ScopedHint[]): Promise<void> | undefined
  /**
   * Records an add for these scopes, and returns whether all of them get jobs frequently. Only then is it cheaper to notify in
   * the background, which requires the workers to poll.
   */
  areFrequent(scopes: readonly string[]): boolean
  /**
   * Reports that jobs of this scope wait long for a worker. If notifications are frequent, the scope's `ready` and `changed`
   * notifications are briefly postponed.
   */
  onBacklog(scope: string): void
  watch(scope: string, hint: JobHint, wake: () => void): () => void
  close(): Promise<void>
}

/**
 * A column that sends notifications when its transaction commits, and is null if it does not. That saves a statement, but
 * Postgres serializes such commits. An advisory lock therefore admits one transaction of each kind per database, and the
 * others notify after their commit.
 */
export const notifyAtCommit = (payloads: string, kind: 'own' | 'joined'): string => `
  case when ${kind === 'joined' ? "current_setting('max_prepared_transactions') = '0' and " : ''}
    pg_try_advisory_xact_lock(${postgresMigrationLock + 1}, ${Number(kind === 'joined')})
  then (select count(pg_notify('${hintChannel}', hint))::text from unnest(${payloads}) as hint) end as notified`

/** During a backlog no worker is idle and results are late anyway, while CPU time is scarce. */
const backlogPauseMs = 25
const frequentWithinMs = 50

export function postgresHints(
  connection: PostgresConnection,
  runtime: Pick<Runtime, 'clock' | 'timers'>,
): Hints {
  const { timers } = runtime
  const sender = notificationSender(connection, runtime, hintChannel)
  const digests = new Map<string, string>()
  const begunAtMs = new Map<string, number>()
  const backlogged = new Set<string>()
  const postponed = new Set<string>()
  let unsubscribe: (() => void) | undefined
  const watchers = topicSubscribers(() => {
    if (watchers.size > 0) unsubscribe ??= subscribe()
    else [, unsubscribe] = [unsubscribe?.(), undefined]
  })
  const subscribe = (): (() => void) =>
    keptSubscription(timers, watchers.notifyAll, (missed) =>
      connection.listen(hintChannel, { message: watchers.notify, wants: watchers.has, missed }),
    )

  function payloadOf(scope: string, hint: JobHint): string {
    const known = digests.get(scope) ?? digest(scope)
    digests.set(scope, known)
    return `${hint} ${known}`
  }

  function giveAll(hints: readonly ScopedHint[]): void {
    const urgent: string[] = []
    for (const [scope, hint] of hints) {
      if (hint !== 'interrupted' && backlogged.has(scope)) postponed.add(payloadOf(scope, hint))
      else urgent.push(payloadOf(scope, hint))
    }
    sender.send(urgent)
  }

  function endBacklogPause(): void {
    sender.send(postponed)
    postponed.clear()
    backlogged.clear()
  }

  return {
    sender,
    payloadOf,
    give: (scope, hints) => giveAll(Array.from(hints, (hint) => [scope, hint])),
    ensure(hints) {
      const payloads = hints.map(([scope, hint]) => payloadOf(scope, hint))
      return sender.ensure(payloads, () => giveAll(hints))
    },
    areFrequent(scopes) {
      const nowMs = runtime.clock.monotonicMs()
      const oldestMs = Math.min(...scopes.map((scope) => begunAtMs.get(scope) ?? -Infinity))
      for (const scope of scopes) begunAtMs.set(scope, nowMs)
      return sender.isBusy && nowMs - oldestMs < frequentWithinMs
    },
    onBacklog(scope) {
      if (backlogged.size === 0) {
        if (!sender.isResting) return
        timers.schedule(backlogPauseMs, endBacklogPause, { background: true })
      }
      backlogged.add(scope)
    },
    watch: (scope, hint, wake) => watchers.add(payloadOf(scope, hint), wake),
    close() {
      endBacklogPause()
      return sender.close()
    },
  }
}
