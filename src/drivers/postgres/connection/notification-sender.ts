/**
 * Sends the notifications of one channel. A transaction that notifies holds a server-wide lock while it commits, so
 * notifications are sent in batches, after the commit that they announce.
 *
 * The first half of this file batches: at most one background statement is in flight, and a short pause follows it. The
 * second half, `WakeUpGuard`, decides when a caller must wait for its notification.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { PostgresStatements } from '../client.ts'
import { afterTransaction, createTransactionWatcher, pollPrefix } from './deferred-notifications.ts'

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
  /** The payloads for the next background statement. */
  const pending = new Set<string>()
  let sending: Promise<unknown> = Promise.resolve()
  let isThrottled = false
  const notify = (payloads: readonly string[]): Promise<unknown> =>
    query(NOTIFY, [channel, payloads])
  const guard = createWakeUpGuard<string>(runtime, (keys) =>
    notify(keys.map((key) => pollPrefix + key)),
  )
  const transactions = createTransactionWatcher({
    timers,
    query,
    pauseMs,
    onEnded: send,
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

/**
 * Ensures that a wake-up outlives its sender, which may exit or be frozen as soon as its call resolves. An occasional call
 * waits for its notification. That would slow down a busy sender, which therefore notifies in the background, and a few times
 * a second asks the listeners to poll briefly. `deferred-notifications.ts` has the listeners' side.
 */
export interface WakeUpGuard<Key> {
  readonly isBusy: boolean
  /** Records a call that has sent its own notification. */
  recordCall(): void
  /**
   * Records a call, and wakes the listeners of these keys.
   * @returns a promise that the call must await, if any. It never rejects.
   */
  wake(keys: readonly Key[], senders: WakeUpSenders): Promise<void> | undefined
}

export interface WakeUpSenders {
  atOnce(): Promise<unknown>
  /** Absent if these keys are rare, so that polling for them would cost more than the wait. */
  readonly inBackground: (() => void) | undefined
}

/** A sender is busy after this many calls, each within `withinMs` of the previous one. */
const busy = { calls: 4, withinMs: 100 } as const
/** Listeners poll for at least 300 ms after a request. */
const pollRequest = { trustedMs: 250, renewedMs: 125 } as const
/**
 * The notification may get no connection until the caller's transaction ends. After such a timeout, calls stop waiting for a
 * while.
 */
const wait = { maxMs: 250, suspendedMs: 5_000 } as const

interface PollRequest {
  readonly untilMs: number
  /** Set until the server has received the request. */
  sending: Promise<unknown> | undefined
}

export function createWakeUpGuard<Key>(
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
  requestPolls: (keys: readonly Key[]) => Promise<unknown>,
): WakeUpGuard<Key> {
  /** For each key, the poll request that covers it. Until its `untilMs`, a call for that key need not wait. */
  const requests = new Map<Key, PollRequest>()
  /** The keys of the next renewal. One statement renews the requests of all keys that are in use. */
  const usedSinceRenewal = new Set<Key>()
  let renewedAtMs = Number.NEGATIVE_INFINITY
  let calledAtMs = Number.NEGATIVE_INFINITY
  /** The length of the current run of calls that follow each other closely. */
  let calls = 0
  /** Calls do not wait before this time. See `wait`. */
  let waitsFromMs = Number.NEGATIVE_INFINITY

  function recordCall(nowMs: number): void {
    calls = nowMs - calledAtMs < busy.withinMs ? calls + 1 : 1
    calledAtMs = nowMs
  }

  async function waitFor(sending: Promise<unknown>): Promise<void> {
    const startMs = clock.monotonicMs()
    await settledWithin(timers, wait.maxMs, sending)
    calledAtMs = clock.monotonicMs()
    const hasTimedOut = calledAtMs - startMs >= 0.9 * wait.maxMs
    if (hasTimedOut) waitsFromMs = calledAtMs + wait.suspendedMs
  }

  /** A key keeps its earlier request until the server has the new one. */
  function request(keys: readonly Key[], nowMs: number): void {
    const newRequest: PollRequest = { untilMs: nowMs + pollRequest.trustedMs, sending: undefined }
    const onSent = (): void => {
      newRequest.sending = undefined
      for (const key of keys)
        if ((requests.get(key)?.untilMs ?? 0) < newRequest.untilMs) requests.set(key, newRequest)
    }
    // A failure is ignored, because the previous or the next statement reports the outage.
    newRequest.sending = requestPolls(keys).then(onSent, onSent)
    for (const key of keys) if (!isPolled(key, nowMs)) requests.set(key, newRequest)
  }

  const isPolled = (key: Key, nowMs: number): boolean => nowMs < (requests.get(key)?.untilMs ?? 0)

  /**
   * Makes sure that listeners poll for these keys.
   * @returns The requests that the server has not received yet.
   */
  function keepPolled(keys: readonly Key[], nowMs: number): Promise<unknown>[] {
    for (const key of keys) usedSinceRenewal.add(key)
    if (nowMs - renewedAtMs >= pollRequest.renewedMs) {
      for (const key of requests.keys()) if (!isPolled(key, nowMs)) requests.delete(key)
      request([...usedSinceRenewal], nowMs)
      usedSinceRenewal.clear()
      renewedAtMs = nowMs
    }
    const missing = keys.filter((key) => !isPolled(key, nowMs))
    if (missing.length > 0) request(missing, nowMs)
    return keys.flatMap((key) => requests.get(key)?.sending ?? [])
  }

  return {
    get isBusy() {
      return calls >= busy.calls && clock.monotonicMs() - calledAtMs < busy.withinMs
    },
    recordCall: () => recordCall(clock.monotonicMs()),
    wake(keys, { atOnce, inBackground }) {
      const nowMs = clock.monotonicMs()
      recordCall(nowMs)
      const mayWait = nowMs >= waitsFromMs
      const isOccasional = calls <= busy.calls
      if (inBackground === undefined || (isOccasional && mayWait)) return waitFor(atOnce())
      inBackground()
      const sending = keepPolled(keys, nowMs)
      return sending.length > 0 && mayWait ? waitFor(Promise.all(sending)) : undefined
    },
  }
}
