/**
 * The retry schedule of webhooks, as a pure function. Delays grow from seconds to days, because most receivers recover soon
 * and some only after a weekend.
 */

import type { TraceHeaders } from '../../../core/observability/tracing/propagation.ts'
import { retryAfterMs } from '../../../core/runtime/http/retry-after.ts'
import type { HttpClientResponse } from '../../../core/runtime/network.ts'

/** The stored state of a webhook. Its times are wall-clock times, because a schedule spans processes. */
export interface WebhookState extends TraceHeaders {
  readonly to: string
  /** The very text that is signed and sent. */
  readonly body: string
  /** When it was sent or last redriven: its time limit counts from here. */
  readonly sinceMs: number
  /** The failures since `sinceMs`. */
  readonly failures: number
  /** The total number of attempts. */
  readonly attempts: number
  /** The HTTP status of the last response. */
  readonly answer?: number
  /** Why it was given up. It waits for an operator. */
  readonly reason?: string
  /** The last attempts, oldest first. Absent in records of 0.2. */
  readonly history?: readonly WebhookAttempt[]
  /** It has ended, and an operator has deleted its body and the path of its URL. */
  readonly isDiscarded?: true
}

export interface WebhookAttempt {
  readonly attempt: number
  readonly atMs: number
  /** Absent if it was delivered. */
  readonly error?: string
}

export type AttemptResult =
  | Pick<HttpClientResponse, 'status' | 'headers'>
  | { readonly error: string; readonly isUnsent?: true }

export type NextStep =
  | { readonly kind: 'delivered'; readonly state: WebhookState }
  | {
      readonly kind: 'again'
      readonly state: WebhookState
      readonly pauseMs: number
      readonly reason: string
    }
  | { readonly kind: 'given-up'; readonly state: WebhookState; readonly reason: string }

const secondMs = 1_000
const minuteMs = 60_000
const hourMs = 3_600_000
/** The schedule that Standard Webhooks recommends; from then on daily. */
const pausesMs = [
  5 * secondMs,
  5 * minuteMs,
  30 * minuteMs,
  2 * hourMs,
  5 * hourMs,
  10 * hourMs,
  14 * hourMs,
  20 * hourMs,
  24 * hourMs,
]
const pauseMaxMs = 24 * hourMs

interface ScheduleOptions {
  readonly nowMs: number
  readonly timeoutMs: number
  readonly delaysMs?: readonly number[] | undefined
  /** Jitter from 0 to 1, so that webhooks that failed together are not retried together. */
  readonly spread: number
}

export function decideNextStep(
  before: WebhookState,
  result: AttemptResult,
  { nowMs, timeoutMs, delaysMs, spread }: ScheduleOptions,
): NextStep {
  const { answer: _, ...rest } = before
  const attempts = before.attempts + 1
  if ('error' in result) return retryOrAbandon({ ...rest, attempts }, result.error)
  const { status } = result
  const state = { ...rest, attempts, answer: status }
  if (status >= 200 && status < 300) return { kind: 'delivered', state }
  // Gone: the receiver wants no more of them.
  if (status === 410) return abandon(state, 'the receiver answered 410')
  return retryOrAbandon(
    state,
    `the receiver answered ${status}`,
    retryAfterMs(result, nowMs, pauseMaxMs),
  )

  function retryOrAbandon(state: WebhookState, reason: string, requestedMs = 0): NextStep {
    const plannedMs = delaysMs ? delaysMs[state.failures] : (pausesMs[state.failures] ?? pauseMaxMs)
    if (plannedMs === undefined) return abandon(state, reason)
    const delayMs = Math.max(plannedMs, requestedMs)
    // Jitter only lengthens the delay, to give a failing receiver time to recover.
    const pauseMs = Math.round(delayMs * (1 + 0.1 * spread))
    if (nowMs + pauseMs > state.sinceMs + timeoutMs) return abandon(state, reason)
    return { kind: 'again', state: { ...state, failures: state.failures + 1 }, pauseMs, reason }
  }
}

const abandon = (state: WebhookState, reason: string): NextStep => ({
  kind: 'given-up',
  state: { ...state, reason },
  reason,
})

/** Restarts the schedule, and keeps the attempt count and the history. */
export function resetForRedrive(
  { reason: _, ...state }: WebhookState,
  nowMs: number,
): WebhookState {
  return { ...state, sinceMs: nowMs, failures: 0 }
}
