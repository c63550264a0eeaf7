/**
 * Decides whether an unfinished decision needs an operator, from its record and its due time alone.
 */
import { reservationMs } from '../poller.ts'
import type { Decision } from '../types.ts'

/** Most severe first. A decision has the first that applies. */
const attentions = ['parked', 'abandoned', 'failing', 'old'] as const
export type Attention = (typeof attentions)[number]

export interface StepFailure {
  readonly step: string
  readonly attempts: number
  readonly error: string
}

/** What the state of an unfinished decision says, whatever its kind. Times are wall times. */
export interface Progress {
  readonly isParked: boolean
  /** The version of its definition. */
  readonly version?: number | undefined
  /** Its age counts from here. Absent: it has no age at which it should have ended. */
  readonly sinceMs?: number | undefined
  /** The latest time in its state. */
  readonly activeAtMs: number
  /** Set once it can only end one way. */
  readonly decision?: 'committed' | 'rolled-back' | undefined
  /** An unfinished step whose last attempt has failed. */
  readonly failure?: StepFailure | undefined
}

/** Decisions that are stored under one prefix, as `PREFIX NAME/ID`. */
export interface WatchedFamily {
  readonly prefix: string
  progressOf(decision: Decision<never, never>): Progress
  /** It is reported only if it is abandoned, because its failures and its age are ordinary. */
  readonly isPatient?: boolean
}

export interface Schedule {
  /** By the store's clock, and below 0 if it is overdue. Absent if the store does not tell. */
  readonly dueInMs: number | undefined
  /** The wall time until which its last owner has put it aside. */
  readonly pausedUntilMs: number | undefined
  /** It has no owner, and a live process works on others of its definition, so it only waits for a slot. */
  readonly isQueued: boolean
}

export const oldMs = 60_000
const failingAttemptsMin = 3

/** A process that cannot run a due decision still reserves it briefly at each poll, so it never gets far overdue. */
export const isDue = (dueInMs: number | undefined): boolean =>
  dueInMs !== undefined && dueInMs <= reservationMs

export function attentionOf(
  { isParked, sinceMs, activeAtMs, failure }: Progress,
  { dueInMs, pausedUntilMs = 0, isQueued }: Schedule,
  nowMs: number,
): Attention | undefined {
  if (isParked) return 'parked'
  const isIdle = nowMs - Math.max(activeAtMs, pausedUntilMs) > oldMs
  if (isDue(dueInMs) && isIdle && !isQueued) return 'abandoned'
  const isOld = sinceMs !== undefined && nowMs - sinceMs > oldMs
  if (failure !== undefined && (isOld || failure.attempts >= failingAttemptsMin)) return 'failing'
  return isOld ? 'old' : undefined
}
