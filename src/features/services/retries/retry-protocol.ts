/**
 * The state, events and actions of the retry machine. Attempts are numbered from 0, and times are monotonic.
 */
import type { Repeats } from '../../../core/resilience/executor.ts'
import type { ResponseResult } from '../http/response-result.ts'

export interface RetryRules {
  /** How often the call may be delivered. Connections that fail do not count. */
  readonly attemptsMax: number
  readonly repeats: Repeats
  /** How long the call goes round the endpoints again, with pauses, while none has answered. 0: there are no pauses. */
  readonly waitForReadyMs: number
}

export interface Attempt {
  readonly number: number
  /** The id of its endpoint. */
  readonly endpoint: string
  readonly beganMs: number
  /** An earlier attempt was sent. */
  readonly isRepeat: boolean
  isSent: boolean
  /** The server cannot answer yet, because the caller has not supplied the whole body. */
  isWaitingForCaller: boolean
  /** It has used up its share of the timeout. */
  isLate: boolean
}

/**
 * - `undelivered`: it has not reached the server.
 * - `refused`: a healthy HTTP/2 server refuses streams whenever it renews a connection (RFC 9113, section 8.7).
 * - `broken`: it was sent, and got no answer.
 * - `declined`: it got a failure status.
 * - `misdirected`: it got 421, so it was not processed (RFC 9110, section 15.5.20).
 */
export type FailureKind = 'undelivered' | 'refused' | 'broken' | 'declined' | 'misdirected'

export interface Failure {
  readonly kind: FailureKind
  readonly result: ResponseResult
  /** How long the response of a declined or misdirected attempt is kept for the caller, in case no later one does better. */
  readonly keptUntil?: 'retry-begins' | 'retry-is-sent' | 'end' | undefined
  /** Its endpoint may get the call again at once, if no other can be reached. */
  readonly isFallback?: boolean | undefined
  /** The server asks for this pause before the next attempt. `Infinity`: for none. */
  readonly pushbackMs?: number | undefined
}

export interface FailedAttempt extends Failure {
  readonly attempt: Attempt
}

/**
 * `hedge`: beside a silent attempt. `reconnect`: in place of one without a connection. `round`: any endpoint will do, and a
 * retry is paid for already.
 */
export type Purpose = 'round' | 'retry' | 'fallback' | 'hedge' | 'reconnect'

export interface RetryState {
  readonly rules: RetryRules
  readonly beganMs: number
  readonly deadlineMs: number
  /** What the call waits for: the endpoint for a purpose, its attempts, the end of a pause, or nothing more. */
  phase: Purpose | 'running' | 'paused' | 'pushed-back' | 'over'
  running: readonly Attempt[]
  attempts: number
  /** The endpoints of this round. */
  tried: readonly string[]
  /** Attempts that were sent and have ended, by how. */
  readonly ended: { broken: number; declined: number; misdirected: number }
  refusals: number
  /** Whether the body can still be sent from its start. */
  isReplayable: boolean
  /** The end of the pause that a server has asked for. */
  notBeforeMs: number
  /** The endpoint that may get the call again if no other can be reached. */
  fallback: string | undefined
  /** The latest failure, until it has been reported. */
  unreported: Attempt | undefined
  /** The failure that the caller gets unless a later attempt does better. */
  best: FailedAttempt | undefined
  winner: Attempt | undefined
}

export interface Candidate {
  readonly id: string
  readonly health: 'usable' | 'ejected' | 'unhealthy'
}

export interface Picked {
  readonly type: 'picked'
  readonly candidate: Candidate | undefined
  readonly hasBudget: boolean
  /** Whether the endpoint of the best failure is known to keep failing. */
  readonly isBestFailing: boolean
  /** The endpoints that have lately answered nothing in time. */
  readonly slow: ReadonlySet<string>
}

/**
 * `timeout`: the caller's own deadline. `cancel`: an RPC that was cancelled before its deadline. `disconnect`: a client that sends no
 * deadline. `abort`: any other reason.
 */
export type Departure = 'timeout' | 'cancel' | 'disconnect' | 'abort'

export type RetryEvent =
  | { readonly type: 'began' }
  | Picked
  | {
      readonly type: 'progressed'
      readonly attempt: number
      readonly isSent: boolean
      readonly isWaitingForCaller: boolean
    }
  /** More of the body has been sent than is buffered. */
  | { readonly type: 'consumed' }
  | { readonly type: 'failed'; readonly attempt: number; readonly failure: Failure }
  /** The caller gets the result of this attempt. */
  | { readonly type: 'won'; readonly attempt: number }
  /** The response of the winner has ended. */
  | { readonly type: 'finished'; readonly result: ResponseResult; readonly tookMs: number }
  | { readonly type: 'woke' }
  | { readonly type: 'left'; readonly departure: Departure }

/** A method of `Choice.release`, which tells a rollout more than the result does. */
export type Note = 'unavailable' | 'cancelled' | 'overtaken' | 'unhedged'

export type RetryAction =
  /** Always the last action. The next event is `picked`. */
  | { readonly type: 'pick'; readonly avoided: readonly string[]; readonly purpose: Purpose }
  /** Sends to the candidate, which is otherwise given back. */
  | { readonly type: 'send'; readonly attempt: Attempt }
  | { readonly type: 'cancel'; readonly attempt: Attempt }
  /** Replaces the timer. It stops when the phase is `over`. */
  | { readonly type: 'wake'; readonly atMs: number }
  /** The same, after once to twice `baseMs`, or at the deadline. */
  | { readonly type: 'pause'; readonly baseMs: number }
  | { readonly type: 'budget'; readonly isGranted: boolean }
  | { readonly type: 'note'; readonly attempt: Attempt; readonly note: Note }
  | { readonly type: 'late'; readonly attempt: Attempt }
  /** Finishes the choice of the attempt. */
  | {
      readonly type: 'blame'
      readonly attempt: Attempt
      readonly result: ResponseResult
      readonly tookMs: number
    }
  /** The call goes on after this attempt has failed or stayed silent. */
  | { readonly type: 'report'; readonly attempt: Attempt; readonly isRetried: boolean }
  /** The caller gets the response or error of this failed attempt. */
  | { readonly type: 'deliver'; readonly attempt: Attempt }
  /** There is nothing to deliver. `silent` has the attempts that were running at the deadline. */
  | { readonly type: 'fail'; readonly isTimeout: boolean; readonly silent: readonly Attempt[] }

export function retryState(rules: RetryRules, beganMs: number, deadlineMs: number): RetryState {
  return {
    rules,
    beganMs,
    deadlineMs,
    phase: 'paused',
    running: [],
    attempts: 0,
    tried: [],
    ended: { broken: 0, declined: 0, misdirected: 0 },
    refusals: 0,
    isReplayable: true,
    notBeforeMs: beganMs,
    fallback: undefined,
    unreported: undefined,
    best: undefined,
    winner: undefined,
  }
}

export function sentCount({ ended, running }: RetryState): number {
  let count = ended.broken + ended.declined + ended.misdirected
  for (const { isSent } of running) if (isSent) count += 1
  return count
}

/** How many attempts may have taken effect, apart from a winner. */
export function appliedCount(state: RetryState): number {
  return sentCount(state) - state.ended.misdirected
}
