/**
 * Outage reporting for background work: one event when it starts failing, a reminder while that lasts, and one event
 * when it recovers. A call that gets no answer counts as failing, because some clients queue commands for as long as
 * their server is down.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { DeadlineExceededError } from '../../errors/errors.ts'
import type { Runtime } from '../runtime.ts'

type Fields = Readonly<Record<string, unknown>>

/** A node or a driver's context. */
export interface OutageContext {
  readonly runtime: Pick<Runtime, 'clock' | 'timers'>
  readonly observer: { event(name: string, fields?: Fields): void }
}

export interface OutageOptions {
  /** Names the work for an operator, such as `consumer of queue "orders"`. */
  readonly task: string
  /** Added to both events. */
  readonly fields?: Fields
  /** For work whose failure already has an event name. Default `backgroundFailed`. */
  readonly failedEvent?: string
  /** Default `backgroundRecovered`. */
  readonly recoveredEvent?: string
  /** A watched call counts as failing after this time without an answer. Default 5_000. */
  readonly responseTimeoutMs?: number
  /** Nothing is reported after it aborts, because calls interrupted by a shutdown are not an outage. */
  readonly signal?: AbortSignal
}

export interface Outage {
  readonly isFailing: boolean
  /** Reports the first failure, and later ones at most every 30 seconds. */
  failed(error: unknown, fields?: Fields): void
  /** Reports the recovery if the work was failing. Cheap enough for every success. */
  recovered(): void
  /** Reports a call that gets no answer. The caller reports how it ends. Costs no timer of its own. */
  watch<Result>(call: Promise<Result>): Promise<Result>
  /** As `watch`, and reports how the call ends. A rejection is passed on. */
  track<Result>(call: Promise<Result>): Promise<Result>
}

const remindMs = 30_000

export function trackOutage({ runtime, observer }: OutageContext, options: OutageOptions): Outage {
  const { clock, timers } = runtime
  const { task, signal, responseTimeoutMs = 5_000 } = options
  const { failedEvent = 'backgroundFailed', recoveredEvent = 'backgroundRecovered' } = options
  let failures = 0
  let sinceMs = 0
  let reportedMs = 0
  let pendingCalls = 0
  /** When a watched call last settled, or the first pending one began. */
  let progressMs = 0
  let isCheckScheduled = false

  function failed(error: unknown, fields?: Fields): void {
    if (signal?.aborted) return
    const nowMs = clock.monotonicMs()
    failures += 1
    if (failures === 1) sinceMs = nowMs
    else if (nowMs - reportedMs < remindMs) return
    reportedMs = nowMs
    const reported = { task, ...options.fields, failures, ...errorFields(error), ...fields }
    observer.event(failedEvent, reported)
  }

  function recovered(): void {
    if (failures === 0) return
    const fields = { task, ...options.fields, failures }
    failures = 0
    if (signal?.aborted) return
    observer.event(recoveredEvent, {
      ...fields,
      afterMs: Math.round(clock.monotonicMs() - sinceMs),
    })
  }

  function check(): void {
    isCheckScheduled = false
    if (pendingCalls === 0 || signal?.aborted) return
    const silentMs = clock.monotonicMs() - progressMs
    if (silentMs >= responseTimeoutMs) {
      const message = `the engine has not answered for ${Math.round(silentMs / 1_000)} s`
      failed(new DeadlineExceededError('unknown', message))
    }
    const leftMs = silentMs < responseTimeoutMs ? responseTimeoutMs - silentMs : responseTimeoutMs
    scheduleCheck(Math.max(1, leftMs))
  }

  function scheduleCheck(delayMs: number): void {
    isCheckScheduled = true
    timers.schedule(delayMs, check, { background: true })
  }

  function onSettled(): void {
    pendingCalls -= 1
    if (pendingCalls > 0) progressMs = clock.monotonicMs()
  }

  function watch<Result>(call: Promise<Result>): Promise<Result> {
    if (pendingCalls === 0) progressMs = clock.monotonicMs()
    pendingCalls += 1
    if (!isCheckScheduled) scheduleCheck(responseTimeoutMs)
    call.then(onSettled, onSettled)
    return call
  }

  return {
    get isFailing() {
      return failures > 0
    },
    failed,
    recovered,
    watch,
    track(call) {
      watch(call).then(recovered, failed)
      return call
    },
  }
}
