/**
 * Idempotency keys on a record store. The first caller with a key runs the work. Concurrent callers wait for its response or
 * get `in-progress`, and later ones read the stored response.
 *
 * A key normally costs two writes: one to claim it, and one for the response. Crashed attempts are reclaimed lazily, when a
 * caller finds its key in progress.
 *
 * A key's record is claimed while it has an `owner`, finished once it has an `answer`, and otherwise released.
 */

import { CancelledError, isHoldfastError, type Refusal } from '../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import { throwReadError } from '../../../core/errors/read-error.ts'
import { type Observer, silentObserver } from '../../../core/observability/observer.ts'
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import { exponentialMs, withJitterMs } from '../../../core/runtime/backoff.ts'
import { type CallLimit, limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { OpenOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier, topicSubscribers } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { createSerializer, type Serializer } from '../../../core/values/serializer.ts'
import {
  heartbeatCheckMs,
  KeyAttempt,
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
import { createPollTurns, type EndTurn, noTurn, type TakeTurn } from './poll-turns.ts'
import {
  type AttemptOptions,
  type AttemptResult,
  type CommittedResponses,
  runAttempt,
  superseded,
} from './run-attempt.ts'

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

/** One call of `run`, through all its tries to claim the key. */
interface KeyCall {
  readonly key: string
  readonly keyRequest: KeyRequest
  /** The monotonic end of `waitMs`. */
  readonly untilMs: number
  readonly work: (attempt: KeyAttempt) => Promise<unknown>
  readonly endTurn: EndTurn
  /** The owners in its earlier claims that may have been written. No work runs under them. */
  readonly unanswered: string[]
  hasRun: boolean
  /** The error of its last try, if the store was unavailable. */
  outage: unknown
}

/** A new attempt, the stored response, or `undefined` if another attempt is in progress. */
type ClaimResult =
  { readonly attempt: KeyAttempt } | { readonly response: StoredResponse } | undefined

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

/**
 * Guaranteed: at most one response is stored for a key, and every caller gets it. After a takeover, the old owner's response
 * is rejected. Not guaranteed: that the work runs once. If its owner crashes or is paused beyond `holdMs`, the work restarts
 * from its last saved progress. Keys expire after `retainMs`.
 */
export class IdempotentKeys {
  readonly #runtime: Runtime
  readonly #records: RecordStore
  readonly #options: IdempotentKeysOptions
  readonly #observer: Observer
  readonly #track: NonNullable<IdempotentKeysOptions['track']>
  readonly #values: Serializer
  readonly #claimOutage: Outage
  readonly #settings: KeySettings
  readonly #attemptOptions: AttemptOptions
  readonly #running = new Set<KeyAttempt>()
  /** Notifies local waiters when an attempt in this process ends. */
  readonly #ended = topicSubscribers()
  readonly #takePollTurn: TakeTurn
  #isHeartbeatScheduled = false
  /** No lease can expire before this monotonic time. */
  #nextExpiryMs = 0

  constructor(runtime: Runtime, records: RecordStore, options: IdempotentKeysOptions) {
    this.#runtime = runtime
    this.#records = records
    this.#options = options
    const { timers } = runtime
    const { name, observer = silentObserver, holdMs, retainMs, track = (turn) => turn() } = options
    this.#observer = observer
    this.#track = track
    const { values = createSerializer(`a value of idempotency "${name}"`) } = options
    this.#values = values
    const context = { runtime, observer }
    const heartbeats = trackOutage(context, { task: `heartbeat of idempotency "${name}"` })
    this.#claimOutage = trackOutage(context, { task: `claim of idempotency "${name}"` })
    this.#settings = {
      runtime,
      records,
      space: keySpace,
      holdMs,
      retainMs,
      values,
      outage: heartbeats,
    }
    this.#attemptOptions = { ...options, values }
    this.#takePollTurn = createPollTurns(timers)
  }

  /**
   * Errors from `work` pass through, with the outcome `unknown` unless they are refusals. A refusal or an error about the
   * request is stored, and thrown again with the same code for every repeat. Any other error releases the key at once.
   * @throws {KeyReusedError} the key was used with a different request.
   */
  async run<Response>(
    key: string,
    keyRequest: KeyRequest,
    work: (attempt: KeyAttempt) => Promise<Response | Refusal>,
  ): Promise<IdempotentAnswer<Response>> {
    const { request, waitMs, signal } = keyRequest
    const untilMs = this.#runtime.clock.monotonicMs() + waitMs
    // Another request with this id waits behind nobody, because it must learn of `id-reused` at once.
    const turn = waitMs === 0 ? noTurn : this.#takePollTurn(`${request} ${key}`, waitMs, signal)
    const endTurn = turn instanceof Promise ? await turn : turn
    const call: KeyCall = {
      key,
      keyRequest,
      untilMs,
      work,
      endTurn,
      unanswered: [],
      hasRun: false,
      outage: undefined,
    }
    const result = await this.#runOrWait(call).catch((error: unknown) => {
      endTurn(false)
      // Once the work has begun, no single call's error proves that the request had no effect.
      throw call.hasRun ? withUnknownOutcome(error) : error
    })
    endTurn(result !== undefined)
    if (result === undefined)
      return { status: 'in-progress', retryAfterMs: Math.min(this.#options.holdMs, 1_000) }
    const { status, response, error } = result
    if (error !== undefined) throw error
    return { status, response: decodeResponse(response, this.#values) }
  }

  /** Whether a call has claimed the key. */
  async has(key: string): Promise<boolean> {
    return (await this.#records.get(keySpace, key).catch(throwReadError)) !== undefined
  }

  /** Aborts the signals of all attempts, and releases their keys. Never rejects. */
  abort(reason: unknown): Promise<unknown> {
    const attempts = [...this.#running]
    this.#running.clear()
    for (const attempt of attempts) attempt.abort(reason)
    // If a release fails, the lease expires.
    return Promise.allSettled(attempts.map((attempt) => attempt.release()))
  }

  /** All attempts share one timer, because most end before they need a heartbeat. */
  #scheduleHeartbeats(): void {
    if (this.#isHeartbeatScheduled || this.#running.size === 0) return
    this.#isHeartbeatScheduled = true
    const tick = (): void => {
      this.#isHeartbeatScheduled = false
      for (const attempt of this.#running) attempt.heartbeatIfDue()
      this.#scheduleHeartbeats()
    }
    this.#runtime.timers.schedule(heartbeatCheckMs(this.#options.holdMs), tick, {
      background: true,
    })
  }

  /**
   * Releases keys whose owner has missed its heartbeats.
   * @returns `false` if there were none.
   */
  async #reclaimExpired(): Promise<boolean> {
    const { holdMs } = this.#options
    const nowMs = this.#runtime.clock.monotonicMs()
    if (nowMs < this.#nextExpiryMs) return false
    const { records: expired, nextInMs = holdMs } = await this.#records.take(keySpace, {
      limit: reclaimBatchMax,
      holdMs,
    })
    if (expired.length === 0) this.#nextExpiryMs = nowMs + Math.min(nextInMs, holdMs)
    await Promise.all(expired.map((record) => releaseKey(this.#records, record)))
    return expired.length > 0
  }

  /** Claims the key if it is new or released. A new key takes one write. */
  async #claim({ key, keyRequest, unanswered }: KeyCall, isFirst: boolean): Promise<ClaimResult> {
    const { conversion, holdMs } = this.#options
    const { random, clock } = this.#runtime
    if (conversion !== undefined && !conversion.current) await conversion()
    let stored = isFirst ? undefined : await this.#records.get(keySpace, key)
    for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
      const before = stored && decodeKey(key, stored.value)
      if (before !== undefined) requireSameRequest(key, keyRequest, before)
      if (before?.answer !== undefined) return { response: before.answer }
      // An earlier claim of this call may have been written although it failed. No work runs under it, so it is replaced.
      const isOwn = before?.owner !== undefined && unanswered.includes(before.owner)
      if (before?.owner !== undefined && !isOwn) {
        const hasReclaimed = await this.#reclaimExpired()
        if (!hasReclaimed) return undefined
        stored = await this.#records.get(keySpace, key)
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
      // If the write throws, the owner stays in the list.
      unanswered.push(owner)
      const put = await putOrFind(this.#records, {
        space: keySpace,
        key,
        value: encodeKey(record),
        expected: stored?.version ?? 'absent',
        dueInMs: holdMs,
        expiresInMs: openExpiryMs(this.#settings),
      })
      unanswered.pop()
      if ('version' in put) {
        return { attempt: new KeyAttempt(this.#settings, key, record, put.version, sentMs) }
      }
      stored = put.found
    }
    return undefined
  }

  /**
   * Waits until a local attempt at the key ends, or for `pauseMs`.
   * @throws {CancelledError}
   */
  async #waitForChange(key: string, pauseMs: number, signal?: AbortSignal): Promise<void> {
    const changes = notifier(this.#runtime.timers)
    const stopListening = this.#ended.add(key, changes.notify)
    await changes.wait({ timeoutMs: pauseMs, signal })
    stopListening()
    if (signal?.aborted) throw new CancelledError('the wait was aborted', { cause: signal.reason })
  }

  /** @returns `undefined` if another attempt is still in progress after `waitMs`. */
  async #runOrWait(call: KeyCall): Promise<AttemptResult | undefined> {
    const { clock, random } = this.#runtime
    const { key, untilMs } = call
    for (let polls = 1; ; polls += 1) {
      const done = await this.#track(() => this.#takeTurn(call, polls === 1))
      if (done === superseded) continue
      if (done !== undefined) return done
      const remainingMs = untilMs - clock.monotonicMs()
      if (remainingMs <= 0 && call.outage !== undefined) throw call.outage
      if (remainingMs <= 0) return undefined
      const pauseMs = withJitterMs(
        exponentialMs(pollBackoff, polls),
        0.25,
        random,
        'idempotency-poll',
      )
      await this.#waitForChange(key, Math.min(remainingMs, pauseMs), call.keyRequest.signal)
    }
  }

  /** Tries once to claim the key, and runs the work or replays its response. */
  async #takeTurn(
    call: KeyCall,
    isFirst: boolean,
  ): Promise<AttemptResult | typeof superseded | undefined> {
    const { name } = this.#options
    const { key, keyRequest, untilMs } = call
    let claimed: ClaimResult
    try {
      const limit = {
        ...claimLimit(name, keyRequest, untilMs - this.#runtime.clock.monotonicMs()),
        undo: releaseLate,
      }
      claimed = await limitCall(this.#runtime, limit, () => this.#claim(call, isFirst))
      call.outage = undefined
      this.#claimOutage.recovered()
    } catch (error) {
      if (keyRequest.waitMs === 0 || !isOutage(error)) throw error
      call.outage = error
      this.#claimOutage.failed(error)
    }
    if (claimed === undefined) return undefined
    if ('response' in claimed) {
      this.#observer.count('idempotentReplays', { name })
      return { status: 'replayed', response: claimed.response }
    }
    const { attempt } = claimed
    const { attempts } = attempt.record
    if (attempts > 1) this.#observer.event('idempotentTakeover', { name, attempts })
    this.#running.add(attempt)
    call.hasRun = true
    call.endTurn(false)
    this.#scheduleHeartbeats()
    const done = await runAttempt(this.#attemptOptions, key, attempt, call.work).finally(() => {
      this.#running.delete(attempt)
      this.#ended.notify(key)
    })
    if (done === superseded) this.#observer.event('idempotentAttemptLost', { name, attempts })
    return done
  }
}
