/**
 * Sends the notifications of one channel. A transaction that notifies holds a server-wide lock while it commits, so
 * notifications are sent in batches, after the commit that they announce.
 */
import type { Runtime } from '../../../runtime/runtime.ts'
import type { PostgresStatements } from '../client.ts'
import { afterTransaction, createTransactionWatcher, pollPrefix } from './deferred-notifications.ts'
import { createWakeUpGuard } from './wake-up-guard.ts'

export interface NotificationSender {
  /** A statement is in flight, or has ended less than 5 ms ago. */
  readonly isThrottled: boolean
  /** See `WakeUpGuard`. */
  readonly isBusy: boolean
  recordCall(): void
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

export function createNotificationSender(
  { query }: PostgresStatements,
  runtime: Pick<Runtime, 'clock' | 'timers'>,
  channel: string,
): NotificationSender {
  const { timers } = runtime
  const pending = new Set<string>()
  let sending: Promise<unknown> = Promise.resolve()
  let isThrottled = false
  const notify = (payloads: readonly string[]): Promise<unknown> =>
    query(NOTIFY, [channel, payloads])
  const guard = createWakeUpGuard<string>(runtime, (keys) =>
    notify(keys.map((key) => pollPrefix + key)),
  )
  const transactions = createTransactionWatcher({
    ...{ timers, query, pauseMs, onEnded: send },
    onOpen(id, payloads, polls) {
      if (polls === announcedAtPoll)
        send([...payloads].map((payload) => afterTransaction(id, payload)))
    },
  })

  function flush(): void {
    isThrottled = pending.size > 0
    if (!isThrottled) return
    const scheduleFlush = (): unknown => timers.schedule(pauseMs, flush, { background: true })
    // A failure is ignored, because the previous or the next statement reports the outage.
    sending = notify([...pending]).then(scheduleFlush, scheduleFlush)
    pending.clear()
  }

  function send(payloads: Iterable<string>): void {
    for (const payload of payloads) pending.add(payload)
    if (!isThrottled) flush()
  }

  return {
    get isThrottled() {
      return isThrottled
    },
    get isBusy() {
      return guard.isBusy
    },
    recordCall: guard.recordCall,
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
      const inFlight = sending
      if (pending.size > 0) flush()
      await Promise.all([inFlight, sending])
    },
  }
}
