/**
 * Idempotency keys: the same request, sent again because no answer came, gets the first answer and not a second
 * charge. Who comes first with a key does the work; the others wait for that answer, or hear that it is under way;
 * afterwards all read the stored answer.
 *
 * Without trouble a key costs two writes, one to begin and one for the answer. Whoever meets a key at which somebody
 * is at work asks the store for those that gave no sign of life: dead attempts are found when their keys are wanted.
 */

import { withUnknownOutcome } from '../../errors/inner-outcome.ts'
import { CancelledError, isHoldfastError, type Refusal } from '../../errors.ts'
import { type Observer, silentObserver } from '../../observability/observer.ts'
import type { RecordStore, StoredRecord } from '../../ports/record-store.ts'
import { createSerializer, type Serializer } from '../../ports/values/serializer.ts'
import { exponentialMs, withJitterMs } from '../../runtime/backoff.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { notifier, topicSubscribers } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type Conclusion, type KeptAnswers, perform, superseded } from './conclusion.ts'
import {
  type KeyAttempt,
  type KeySettings,
  keyAttempt,
  lookEveryMs,
  openExpiryMs,
  putOrFind,
} from './key-attempt.ts'
import {
  decodeKey,
  encodeKey,
  type KeptAnswer,
  type keptResponse,
  openedAnswer,
  requireSameRequest,
} from './key-record.ts'

/**
 * Guaranteed: at most one answer per key is ever stored, and it is the one everybody gets; after a
 * takeover the old owner's answer is refused.
 * Not guaranteed: that the work runs once. An owner who dies or is paused beyond `holdMs` is taken over,
 * and the work begins again, from what was last saved. After `retainMs` a key is forgotten.
 */
export interface IdempotentKeys {
  /**
   * @throws {KeyReusedError} the key came before with another request.
   * What `work` throws passes through, with the outcome `unknown` unless it is a refusal. A refusal and an error about
   * the request are answers: they are stored and thrown again for every repeat, with the same code. After any other
   * error the key is free at once for the next attempt.
   */
  run<Response>(
    key: string,
    asked: KeyRequest,
    work: (attempt: KeyAttempt) => Promise<Response | Refusal>,
  ): Promise<IdempotentAnswer<Response>>
  /** Aborts the signals of all attempts. */
  abort(reason: unknown): void
}

export interface IdempotentKeysOptions {
  /** For messages and metrics. */
  readonly name: string
  readonly observer?: Observer
  /** How long an answer is kept. Longer than any client repeats. */
  readonly retainMs: number
  /** Time without a sign of life after which another may take over. 100 to 3_600_000. */
  readonly holdMs: number
  /** What is stored for a response. The API of 0.1 has other limits and error codes. */
  readonly answerOf?: typeof keptResponse
  /** Default: JSON. */
  readonly values?: Serializer
  readonly kept?: KeptAnswers
  /** A refusal also proves that earlier attempts had no effect. Default `false`. */
  readonly refusalIsFinal?: boolean
}

export interface KeyRequest {
  /** Stands for what was asked: a hash. */
  readonly request: string
  readonly exact?: string | undefined
  /** How long to wait for another's answer. */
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

/** What a caller finds: the right to do the work, the answer, or (`undefined`) somebody at work. */
type Found = { readonly attempt: KeyAttempt } | { readonly answer: KeptAnswer } | undefined

const space = 'idempotency'
/** Between two looks for the answer of another process. */
const poll = { baseMs: 25, capMs: 250 }
/** Writes by others that one look may meet: each means that somebody else got on. */
const conflictsMax = 20
const deadMax = 100
export function idempotentKeys(
  runtime: Runtime,
  records: RecordStore,
  options: IdempotentKeysOptions,
): IdempotentKeys {
  const { clock, timers, random } = runtime
  const { name, observer = silentObserver, holdMs, retainMs } = options
  const { values = createSerializer({ observer }, `a value of idempotency "${name}"`) } = options
  const heartbeats = trackOutage(
    { runtime, observer },
    { task: `heartbeat of idempotency "${name}"` },
  )
  const settings: KeySettings = {
    runtime,
    records,
    space,
    holdMs,
    retainMs,
    values,
    outage: heartbeats,
  }
  const terms = { ...options, values }
  const working = new Set<KeyAttempt>()
  /** Of this process, by key: who waits beside the work need not poll. */
  const ended = topicSubscribers()
  let isLookingAfter = false
  /** By the monotonic clock: before, no key of ours can have run out. */
  let noneDeadBeforeMs = 0

  /** One timer for all: most work is done before it could ask anything of it. */
  function lookAfterAll(): void {
    if (isLookingAfter || working.size === 0) return
    isLookingAfter = true
    const look = (): void => {
      isLookingAfter = false
      for (const attempt of working) attempt.look()
      lookAfterAll()
    }
    timers.schedule(lookEveryMs(holdMs), look, { background: true })
  }

  /** Makes keys free whose owner gave no sign of life. @returns `false`: there was none. */
  async function freeDead(): Promise<boolean> {
    const nowMs = clock.monotonicMs()
    if (nowMs < noneDeadBeforeMs) return false
    const { records: dead, nextInMs = holdMs } = await records.take(space, {
      limit: deadMax,
      holdMs,
    })
    if (dead.length === 0) noneDeadBeforeMs = nowMs + Math.min(nextInMs, holdMs)
    await Promise.all(dead.map(free))
    return dead.length > 0
  }

  /** Refused: the owner is alive after all, or another was faster. What fails becomes due again. */
  async function free({ key, value, version }: StoredRecord): Promise<void> {
    try {
      const { owner: _, ...rest } = decodeKey(key, value)
      const text = encodeKey(rest)
      await records.put({ space, key, value: text, expected: version, dueInMs: 'never' })
    } catch (error) {
      if (!isHoldfastError(error)) throw error
      // Its callers get `in-progress`, or the error of their next read.
    }
  }

  /** Takes the key if it is fresh or free: a fresh one in one write. */
  async function find(
    key: string,
    asked: KeyRequest,
    first: StoredRecord | undefined,
  ): Promise<Found> {
    let stored = first
    for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
      const before = stored && decodeKey(key, stored.value)
      if (before !== undefined) requireSameRequest(key, asked, before)
      if (before?.answer !== undefined) return { answer: before.answer }
      if (before?.owner !== undefined) {
        if (!(await freeDead())) return undefined
        stored = await records.get(space, key)
        continue
      }
      const owner = random.id('idempotent-attempt')
      const { request, exact } = asked
      const record = {
        request,
        exact,
        attempts: (before?.attempts ?? 0) + 1,
        owner,
        saved: before?.saved,
      }
      const sentMs = clock.monotonicMs()
      const put = await putOrFind(records, {
        ...{ space, key, value: encodeKey(record), expected: stored?.version ?? 'absent' },
        ...{ dueInMs: holdMs, expiresInMs: openExpiryMs(settings) },
      })
      if ('version' in put) {
        return { attempt: keyAttempt(settings, key, record, put.version, sentMs) }
      }
      stored = put.found
    }
    return undefined
  }

  /** Until something changed, or it is time to look anyway. @throws {CancelledError} */
  async function change(key: string, pauseMs: number, signal?: AbortSignal): Promise<void> {
    const changes = notifier(timers)
    const stopListening = ended.add(key, changes.notify)
    await changes.wait({ timeoutMs: pauseMs, signal })
    stopListening()
    if (signal?.aborted) throw new CancelledError('the wait was aborted', { cause: signal.reason })
  }

  /** @param onWork is called before the work runs. */
  async function answerOf<Response>(
    key: string,
    asked: KeyRequest,
    work: (attempt: KeyAttempt) => Promise<Response | Refusal>,
    onWork: () => void,
  ): Promise<Conclusion | undefined> {
    const { waitMs, signal } = asked
    const untilMs = clock.monotonicMs() + waitMs
    let stored: StoredRecord | undefined
    for (let looks = 1; ; looks += 1) {
      const found = await find(key, asked, stored)
      if (found !== undefined && 'answer' in found) {
        observer.count('idempotentReplays', { name })
        return { status: 'replayed', answer: found.answer }
      }
      if (found !== undefined) {
        const { attempt } = found
        const { attempts } = attempt.record
        if (attempts > 1) observer.event('idempotentTakeover', { name, attempts })
        working.add(attempt)
        onWork()
        lookAfterAll()
        const done = await perform(terms, key, attempt, work).finally(() => {
          working.delete(attempt)
          ended.notify(key)
        })
        if (done !== superseded) return done
        observer.event('idempotentAttemptLost', { name, attempts })
      } else {
        const leftMs = untilMs - clock.monotonicMs()
        if (leftMs <= 0) return undefined
        const pauseMs = withJitterMs(exponentialMs(poll, looks), 0.25, random, 'idempotency-poll')
        await change(key, Math.min(leftMs, pauseMs), signal)
      }
      stored = await records.get(space, key)
    }
  }

  return {
    async run(key, asked, work) {
      let hasRun = false
      const concluded = await answerOf(key, asked, work, () => {
        hasRun = true
      }).catch((error: unknown) => {
        // Once the work has begun, no error of one call, its own or the store's, speaks for the request.
        throw hasRun ? withUnknownOutcome(error) : error
      })
      if (concluded === undefined)
        return { status: 'in-progress', retryAfterMs: Math.min(holdMs, 1_000) }
      const { status, answer, error } = concluded
      if (error !== undefined) throw error
      return { status, response: openedAnswer(answer, values) }
    },
    abort(reason) {
      for (const attempt of working) attempt.abort(reason)
    },
  }
}
