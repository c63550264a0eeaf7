/**
 * Idempotency keys on a record store. The first caller with a key runs the work. Concurrent callers wait for its response or
 * get `in-progress`, and later ones read the stored response.
 *
 * A key normally costs two writes: one to claim it, and one for the response. Crashed attempts are reclaimed lazily, when a
 * caller finds its key in progress.
 */

import { CancelledError, isHoldfastError, type Refusal } from '../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import { throwReadError } from '../../../core/errors/read-error.ts'
import { type Observer, silentObserver } from '../../../core/observability/observer.ts'
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import { exponentialMs, withJitterMs } from '../../../core/runtime/backoff.ts'
import { type CallLimit, limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { OpenOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier, topicSubscribers } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { createSerializer, type Serializer } from '../../../core/values/serializer.ts'
import {
  createKeyAttempt,
  heartbeatCheckMs,
  type KeyAttempt,
  type KeySettings,
  openExpiryMs,
  putOrFind,
} from './key-attempt.ts'
import {
  decodeKey,
  decodeResponse,
  encodeKey,
  requireSameRequest,
  type StoredResponse,
} from './key-record.ts'
import { createPollTurns, noTurn } from './poll-turns.ts'
import {
  type AttemptResult,
  type CommittedResponses,
  runAttempt,
  superseded,
} from './run-attempt.ts'

/**
 * Guaranteed: at most one response is stored for a key, and every caller gets it. After a takeover, the old owner's response
 * is rejected. Not guaranteed: that the work runs once. If its owner crashes or is paused beyond `holdMs`, the work restarts
 * from its last saved progress. Keys expire after `retainMs`.
 */
export interface IdempotentKeys {
  /**
   * Errors from `work` pass through, with the outcome `unknown` unless they are refusals. A refusal or an error about the
   * request is stored, and thrown again with the same code for every repeat. Any other error releases the key at once.
   * @throws {KeyReusedError} the key was used with a different request.
   */
  run<Response>(
    key: string,
    keyRequest: KeyRequest,
    work: (attempt: KeyAttempt) => Promise<Response | Refusal>,
  ): Promise<IdempotentAnswer<Response>>
  /** Whether a call has claimed the key. */
  has(key: string): Promise<boolean>
  /** Aborts the signals of all attempts, and releases their keys. Never rejects. */
  abort(reason: unknown): Promise<unknown>
}

export interface IdempotentKeysOptions {
  /** For messages and metrics. */
  readonly name: string
  readonly observer?: Observer
  /** How long a response is kept. It should exceed the time for which clients retry. */
  readonly retainMs: number
  /** How long after the last heartbeat another attempt may take over. 100 to 3_600_000. */
  readonly holdMs: number
  /** The conversion of stored keys. Every claim waits until it has succeeded once. */
  readonly conversion?: OpenOnce<true>
  /** Default: JSON. */
  readonly values?: Serializer
  readonly kept?: CommittedResponses
  /** Wraps each claim with its attempt, but not the wait for another attempt. */
  readonly track?: <Result>(turn: () => Promise<Result>) => Promise<Result>
  /** A refusal also proves that earlier attempts had no effect. Default `false`. */
  readonly refusalIsFinal?: boolean
}

export interface KeyRequest {
  /** The hash of the request. */
  readonly request: string
  readonly exact?: string | undefined
  /** The progress with which a new key is created, in its stored form. */
  readonly saved?: unknown
  /** How long to wait for the response of a concurrent attempt. */
  readonly waitMs: number
  readonly signal?: AbortSignal | undefined
}

export type IdempotentAnswer<Response> =
  | Done<Response>
  /** Another call with this id is running. 409 in HTTP. */
  | { readonly status: 'in-progress'; readonly retryAfterMs: number }

interface Done<Response> {
  readonly status: 'executed' | 'replayed'
  readonly response: Response
}

/** A new attempt, the stored response, or `undefined` if another attempt is in progress. */
type ClaimResult =
  | { readonly attempt: KeyAttempt }
  | { readonly response: StoredResponse }
  | undefined

export const keySpace = 'idempotency'
/** For polling the response of another process. */
const pollBackoff = { baseMs: 25, capMs: 250 }
/** The number of write conflicts after which a claim gives up. Each means that another writer made progress. */
const conflictsMax = 20
const reclaimBatchMax = 100
/** How long after `waitMs` the store may still answer, so that a short wait gets its one try. */
const responseMs = 1_000

/** The limit of a request before the work. Without `waitMs`, only the driver's timeout applies. */
export function claimLimit(
  name: string,
  { waitMs, signal }: Pick<KeyRequest, 'waitMs' | 'signal'>,
  remainingMs: number = waitMs,
): CallLimit<unknown> {
  const timeoutMs = waitMs === 0 ? undefined : Math.max(0, Math.ceil(remainingMs)) + responseMs
  return { subject: `run() of idempotency "${name}"`, signal, timeoutMs, outcome: 'not-applied' }
}

const releaseLate = (claimed: ClaimResult): unknown =>
  claimed && 'attempt' in claimed && claimed.attempt.release()

const isOutage = (error: unknown): boolean =>
  isHoldfastError(error) && (error.code === 'unavailable' || error.outcome === 'unknown')

/** A conflict means that the owner is alive, or that another caller was faster. After an error the record becomes due again. */
async function releaseKey(
  records: RecordStore,
  { key, value, version }: StoredRecord,
): Promise<void> {
  try {
    const { owner: _, ...rest } = decodeKey(key, value)
    const text = encodeKey(rest)
    await records.put({ space: keySpace, key, value: text, expected: version, dueInMs: 'never' })
  } catch (error) {
    if (!isHoldfastError(error)) throw error
    // Its callers get `in-progress`, or the error of their next read.
  }
}

export function createIdempotentKeys(
  runtime: Runtime,
  records: RecordStore,
  options: IdempotentKeysOptions,
): IdempotentKeys {
  const { clock, timers, random } = runtime
  const { name, observer = silentObserver, holdMs, retainMs, track = (turn) => turn() } = options
  const { values = createSerializer(`a value of idempotency "${name}"`) } = options
  const { conversion } = options
  const heartbeats = trackOutage(
    { runtime, observer },
    { task: `heartbeat of idempotency "${name}"` },
  )
  const claims = trackOutage({ runtime, observer }, { task: `claim of idempotency "${name}"` })
  const settings: KeySettings = {
    runtime,
    records,
    space: keySpace,
    holdMs,
    retainMs,
    values,
    outage: heartbeats,
  }
  const attemptOptions = { ...options, values }
  const running = new Set<KeyAttempt>()
  /** Notifies local waiters when an attempt in this process ends. */
  const ended = topicSubscribers()
  const takePollTurn = createPollTurns(timers)
  let isHeartbeatScheduled = false
  /** No lease can expire before this monotonic time. */
  let nextExpiryMs = 0

  /** All attempts share one timer, because most end before they need a heartbeat. */
  function scheduleHeartbeats(): void {
    if (isHeartbeatScheduled || running.size === 0) return
    isHeartbeatScheduled = true
    const tick = (): void => {
      isHeartbeatScheduled = false
      for (const attempt of running) attempt.heartbeatIfDue()
      scheduleHeartbeats()
    }
    timers.schedule(heartbeatCheckMs(holdMs), tick, { background: true })
  }

  /**
   * Releases keys whose owner has missed its heartbeats.
   * @returns `false` if there were none.
   */
  async function reclaimExpired(): Promise<boolean> {
    const nowMs = clock.monotonicMs()
    if (nowMs < nextExpiryMs) return false
    const { records: expired, nextInMs = holdMs } = await records.take(keySpace, {
      limit: reclaimBatchMax,
      holdMs,
    })
    if (expired.length === 0) nextExpiryMs = nowMs + Math.min(nextInMs, holdMs)
    await Promise.all(expired.map((record) => releaseKey(records, record)))
    return expired.length > 0
  }

  /**
   * Claims the key if it is new or released. A new key takes one write.
   * @param unanswered the owners in this call's earlier claims that may have been written. No work runs under them.
   */
  async function claim(
    key: string,
    keyRequest: KeyRequest,
    isFirst: boolean,
    unanswered: string[],
  ): Promise<ClaimResult> {
    if (conversion !== undefined && !conversion.current) await conversion()
    let stored = isFirst ? undefined : await records.get(keySpace, key)
    for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
      const before = stored && decodeKey(key, stored.value)
      if (before !== undefined) requireSameRequest(key, keyRequest, before)
      if (before?.answer !== undefined) return { response: before.answer }
      const isOwn = before?.owner !== undefined && unanswered.includes(before.owner)
      if (before?.owner !== undefined && !isOwn) {
        if (!(await reclaimExpired())) return undefined
        stored = await records.get(keySpace, key)
        continue
      }
      const owner = random.id('idempotent-attempt')
      const { request, exact } = keyRequest
      const record = {
        request,
        exact,
        attempts: (before?.attempts ?? 0) + (isOwn ? 0 : 1),
        owner,
        saved: before === undefined ? keyRequest.saved : before.saved,
        attemptId: before?.attemptId,
      }
      const sentMs = clock.monotonicMs()
      unanswered.push(owner)
      const put = await putOrFind(records, {
        space: keySpace,
        key,
        value: encodeKey(record),
        expected: stored?.version ?? 'absent',
        dueInMs: holdMs,
        expiresInMs: openExpiryMs(settings),
      })
      unanswered.pop()
      if ('version' in put) {
        return { attempt: createKeyAttempt(settings, key, record, put.version, sentMs) }
      }
      stored = put.found
    }
    return undefined
  }

  /**
   * Waits until a local attempt at the key ends, or for `pauseMs`.
   * @throws {CancelledError}
   */
  async function waitForChange(key: string, pauseMs: number, signal?: AbortSignal): Promise<void> {
    const changes = notifier(timers)
    const stopListening = ended.add(key, changes.notify)
    await changes.wait({ timeoutMs: pauseMs, signal })
    stopListening()
    if (signal?.aborted) throw new CancelledError('the wait was aborted', { cause: signal.reason })
  }

  /** @param onWork is called before the work runs. */
  async function runOrWait<Response>(
    key: string,
    keyRequest: KeyRequest,
    untilMs: number,
    work: (attempt: KeyAttempt) => Promise<Response | Refusal>,
    onWork: () => void,
  ): Promise<AttemptResult | undefined> {
    const { waitMs, signal } = keyRequest
    const unanswered: string[] = []
    let failure: unknown

    async function takeTurn(
      isFirst: boolean,
    ): Promise<AttemptResult | typeof superseded | undefined> {
      let claimed: ClaimResult
      try {
        const limit = {
          ...claimLimit(name, keyRequest, untilMs - clock.monotonicMs()),
          undo: releaseLate,
        }
        claimed = await limitCall(runtime, limit, () => claim(key, keyRequest, isFirst, unanswered))
        failure = undefined
        claims.recovered()
      } catch (error) {
        if (waitMs === 0 || !isOutage(error)) throw error
        failure = error
        claims.failed(error)
      }
      if (claimed === undefined) return undefined
      if ('response' in claimed) {
        observer.count('idempotentReplays', { name })
        return { status: 'replayed', response: claimed.response }
      }
      const { attempt } = claimed
      const { attempts } = attempt.record
      if (attempts > 1) observer.event('idempotentTakeover', { name, attempts })
      running.add(attempt)
      onWork()
      scheduleHeartbeats()
      const done = await runAttempt(attemptOptions, key, attempt, work).finally(() => {
        running.delete(attempt)
        ended.notify(key)
      })
      if (done === superseded) observer.event('idempotentAttemptLost', { name, attempts })
      return done
    }

    for (let polls = 1; ; polls += 1) {
      const done = await track(() => takeTurn(polls === 1))
      if (done === superseded) continue
      if (done !== undefined) return done
      const remainingMs = untilMs - clock.monotonicMs()
      if (remainingMs <= 0 && failure !== undefined) throw failure
      if (remainingMs <= 0) return undefined
      const pauseMs = withJitterMs(
        exponentialMs(pollBackoff, polls),
        0.25,
        random,
        'idempotency-poll',
      )
      await waitForChange(key, Math.min(remainingMs, pauseMs), signal)
    }
  }

  return {
    async run(key, keyRequest, work) {
      const { request, waitMs, signal } = keyRequest
      const untilMs = clock.monotonicMs() + waitMs
      // Another request with this id waits behind nobody, because it must learn of `id-reused` at once.
      const turn = waitMs === 0 ? noTurn : takePollTurn(`${request} ${key}`, waitMs, signal)
      const endTurn = turn instanceof Promise ? await turn : turn
      let hasRun = false
      const result = await runOrWait(key, keyRequest, untilMs, work, () => {
        hasRun = true
        endTurn(false)
      }).catch((error: unknown) => {
        endTurn(false)
        // Once the work has begun, no single call's error proves that the request had no effect.
        throw hasRun ? withUnknownOutcome(error) : error
      })
      endTurn(result !== undefined)
      if (result === undefined)
        return { status: 'in-progress', retryAfterMs: Math.min(holdMs, 1_000) }
      const { status, response, error } = result
      if (error !== undefined) throw error
      return { status, response: decodeResponse(response, values) }
    },
    has: async (key) => (await records.get(keySpace, key).catch(throwReadError)) !== undefined,
    abort(reason) {
      const attempts = [...running]
      running.clear()
      for (const attempt of attempts) attempt.abort(reason)
      // If a release fails, the lease expires.
      return Promise.allSettled(attempts.map((attempt) => attempt.release()))
    },
  }
}
