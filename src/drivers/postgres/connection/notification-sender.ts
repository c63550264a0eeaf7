/**
 * Sends the notifications of one channel. A transaction that notifies holds a server-wide lock while it commits, so
 * notifications are sent in batches, after the commit that they announce.
 */
import type { Runtime } from '../../../runtime/runtime.ts'
import type { PostgresStatements } from '../client.ts'
import { afterTransaction, pollPrefix, transactionWatcher } from './deferred-notifications.ts'
import { wakeUpGuard } from './wake-up-guard.ts'

export interface NotificationSender {
  /** A statement is in flight, or has ended less than 5 ms ago. */
  readonly isResting: boolean
  /** See `WakeUpGuard`. */
  readonly isBusy: boolean
  count(): void
  /** Sends in the background. If a crash loses a notification, the listeners' polling makes up for it. */
  send(payloads: Iterable<string>): void
  /** Once the result has settled, listeners wake even if this process stops. It never rejects. */
  ensure(payloads: readonly string[], inBackground?: () => void): Promise<void> | undefined
  /**
   * Like `ensure`, but wakes listeners when a user's transaction ends. A `NOTIFY` inside it would forbid `PREPARE
   * TRANSACTION`.
   */
  ensureAfter(transactionId: string, payload: string): Promise<void> | undefined
  /** Sends the pending notifications, and waits for those in flight. */
  close(): Promise<void>
}

const NOTIFY = 'select count(pg_notify($1::text, hint))::int from unnest($2::text::text[]) as hint'
const pauseMs = 5
/** A busy sender announces only the transactions that are still open at this poll. The others end while listeners are polling. */
const announcedAtPoll = 3

export function notificationSender(
  { query }: PostgresStatements,
  runtime: Pick<Runtime, 'clock' | 'timers'>,
  channel: string,
): NotificationSender {
  const { timers } = runtime
  const pending = new Set<string>()
  let sending: Promise<unknown> = Promise.resolve()
  let isResting = false
  const notify = (payloads: readonly string[]): Promise<unknown> =>
    query(NOTIFY, [channel, payloads])
  const guard = wakeUpGuard<string>(runtime, (keys) => notify(keys.map((key) => pollPrefix + key)))
  const transactions = transactionWatcher({
    ...{ timers, query, pauseMs, onEnded: send },
    onOpen(id, payloads, polls) {
      if (polls === announcedAtPoll) send([...payloads].map((one) => afterTransaction(id, one)))
    },
  })

  function flush(): void {
    isResting = pending.size > 0
    if (!isResting) return
    const rest = (): unknown => timers.schedule(pauseMs, flush, { background: true })
    // A failure is ignored, because the previous or the next statement reports the outage.
    sending = notify([...pending]).then(rest, rest)
    pending.clear()
  }

  function send(payloads: Iterable<string>): void {
    for (const payload of payloads) pending.add(payload)
    if (!isResting) flush()
  }

  return {
    get isResting() {
      return isResting
    },
    get isBusy() {
      return guard.isBusy
    },
    count: guard.count,
    send,
    ensure: (payloads, inBackground) =>
      guard.wake(payloads, { atOnce: () => notify(payloads), inBackground }),
    ensureAfter(id, payload) {
      transactions.watch(id, payload)
      const atOnce = (): Promise<unknown> => notify([afterTransaction(id, payload)])
      return guard.wake([payload], { atOnce, inBackground() {} })
    },
    async close() {
      for (const payload of transactions.close()) pending.add(payload)
      const before = sending
      if (pending.size > 0) flush()
      await Promise.all([before, sending])
    },
  }
}
