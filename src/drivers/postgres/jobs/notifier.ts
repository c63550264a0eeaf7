/**
 * Sends and receives job notifications over `NOTIFY`. A payload is the kind of notification and a digest of the scope.
 */
import type { JobHint } from '../../../core/ports/jobs/job-store.ts'
import { postgresMigrationLock } from '../../../core/runtime/migrations/sql-statements.ts'
import { topicSubscribers } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { subscribeWithRetry } from '../../shared/subscribe-with-retry.ts'
import { digest, type PostgresConnection } from '../client.ts'
import {
  createNotificationSender,
  type NotificationSender,
} from '../connection/notification-sender.ts'
import { jobChannel } from './sql.ts'

export type ScopedNotification = readonly [scope: string, hint: JobHint]

export interface JobNotifier {
  readonly sender: Pick<NotificationSender, 'isBusy' | 'recordCall' | 'ensure' | 'ensureAfter'>
  toPayload(scope: string, kind: JobHint): string
  /** Sends the notifications in the background. */
  send(scope: string, notifications: Iterable<JobHint>): void
  /** Once the result has settled, the notifications arrive even if this process stops. */
  ensure(notifications: readonly ScopedNotification[]): Promise<void> | undefined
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
  watch(scope: string, kind: JobHint, wake: () => void): () => void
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
  then (select count(pg_notify('${jobChannel}', hint))::text from unnest(${payloads}) as hint) end as notified`

/** During a backlog no worker is idle and results are late anyway, while CPU time is scarce. */
const backlogPauseMs = 25
const frequentWithinMs = 50

export function createJobNotifier(
  connection: PostgresConnection,
  runtime: Pick<Runtime, 'clock' | 'timers'>,
): JobNotifier {
  const { timers } = runtime
  const sender = createNotificationSender(connection, runtime, jobChannel)
  const digests = new Map<string, string>()
  const lastAddAtMs = new Map<string, number>()
  /** The scopes whose notifications go to `postponed` until the current pause ends. A pause runs while this has any. */
  const backlogged = new Set<string>()
  const postponed = new Set<string>()
  let unsubscribe: (() => void) | undefined
  const watchers = topicSubscribers(() => {
    if (watchers.size > 0) {
      unsubscribe ??= subscribe()
      return
    }
    unsubscribe?.()
    unsubscribe = undefined
  })
  const subscribe = (): (() => void) =>
    subscribeWithRetry(timers, watchers.notifyAll, (missed) =>
      connection.listen(jobChannel, { message: watchers.notify, wants: watchers.has, missed }),
    )

  function toPayload(scope: string, kind: JobHint): string {
    const scopeDigest = digests.get(scope) ?? digest(scope)
    digests.set(scope, scopeDigest)
    return `${kind} ${scopeDigest}`
  }

  function sendAll(notifications: readonly ScopedNotification[]): void {
    const urgent: string[] = []
    for (const [scope, kind] of notifications) {
      if (kind !== 'interrupted' && backlogged.has(scope)) postponed.add(toPayload(scope, kind))
      else urgent.push(toPayload(scope, kind))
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
    toPayload,
    send: (scope, notifications) => sendAll(Array.from(notifications, (kind) => [scope, kind])),
    ensure(notifications) {
      const payloads = notifications.map(([scope, kind]) => toPayload(scope, kind))
      return sender.ensure(payloads, () => sendAll(notifications))
    },
    areFrequent(scopes) {
      const nowMs = runtime.clock.monotonicMs()
      const oldestMs = Math.min(...scopes.map((scope) => lastAddAtMs.get(scope) ?? -Infinity))
      for (const scope of scopes) lastAddAtMs.set(scope, nowMs)
      return sender.isBusy && nowMs - oldestMs < frequentWithinMs
    },
    onBacklog(scope) {
      if (backlogged.size === 0) {
        if (!sender.isThrottled) return
        timers.schedule(backlogPauseMs, endBacklogPause, { background: true })
      }
      backlogged.add(scope)
    },
    watch: (scope, kind, wake) => watchers.add(toPayload(scope, kind), wake),
    close() {
      endBacklogPause()
      return sender.close()
    },
  }
}
