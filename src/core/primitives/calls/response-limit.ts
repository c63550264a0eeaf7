/**
 * The time limit of calls to a store, for features that bypass a store which is down. A call also waits in this process: for a
 * batch, for a connection, or for a busy event loop. None of that says anything about the server. So a call ends at the limit
 * only if the store has been silent for that long, and otherwise at five times the limit, as overloaded.
 *
 * A call has two stages. For the first half of its time it has only an entry in a list of deadlines, which keeps healthy calls
 * cheap. It then joins `LateCalls`, whose timer checks whether the store answers other calls, and decides when it fails.
 */
import { DeadlineExceededError, UnavailableError } from '../../errors/errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { Timer } from '../../runtime/clock.ts'
import { createDeadline, createDeadlines } from '../../runtime/lifecycle/deadlines.ts'
import type { Runtime } from '../../runtime/runtime.ts'

export interface WatchedStore {
  queueProgress?(): number
}

/** @throws {DeadlineExceededError} with the outcome `unknown`. */
export type ResponseLimit = <Result>(store: WatchedStore, call: Promise<Result>) => Promise<Result>

export interface ResponseLimitOptions {
  /** For the event: `the store of the cache "users"`. */
  readonly subject: string
  readonly timeoutMs: number
  /**
   * One server may be down while the others answer. Only late answers then extend the limit, because they show a queue that
   * moves.
   */
  readonly hasSeveralServers?: boolean
}

interface LimitContext {
  readonly runtime: Pick<Runtime, 'clock' | 'timers'>
  readonly observer: Pick<Observer, 'event'>
}

/** A call that has used half of its time. */
interface LateCall {
  readonly store: WatchedStore
  readonly sinceMs: number
  readonly progressBefore: number | undefined
  fail(error: Error, isSilent: boolean): void
}

/** When a store last answered. All its users share this, because they share its queues. */
interface Answers {
  atMs: number
  progress: number | undefined
}

const lateShare = 0.5
const timeoutsMax = 5
const checksPerTimeout = 20
const reportEveryMs = 30_000
const answersByStore = new WeakMap<WatchedStore, Answers>()
const overloadErrors = new WeakSet<object>()

/** Whether the call has failed while its store was answering others, so that this error is no sign of an outage. */
export const isStoreOverloaded = (error: unknown): boolean => overloadErrors.has(error as object)

function answersOf(store: WatchedStore): Answers {
  let answers = answersByStore.get(store)
  if (answers === undefined) {
    answers = { atMs: Number.NEGATIVE_INFINITY, progress: undefined }
    answersByStore.set(store, answers)
  }
  return answers
}

/**
 * The late calls of one limit. Their times are on a responsive clock: the monotonic clock without the time for which checks were
 * overdue. A blocked event loop reads no answers, so that time must not count as silence of the store.
 */
class LateCalls {
  readonly #context: LimitContext
  readonly #subject: string
  readonly #timeoutMs: number
  /** Oldest first. The timer runs while there are any. */
  readonly #calls = new Set<LateCall>()
  #timer: Timer | undefined
  #checkAtMs = 0
  /** How much the checks have been delayed in all, since the first of the late calls. */
  #lagMs = 0
  /** The last answer that a check has seen, on both clocks. It is converted once, because the lag grows afterwards. */
  #lastAnswer = { atMs: Number.NaN, responsiveMs: 0 }
  #reportedMs = Number.NEGATIVE_INFINITY

  constructor(context: LimitContext, { subject, timeoutMs }: ResponseLimitOptions) {
    this.#context = context
    this.#subject = subject
    this.#timeoutMs = timeoutMs
  }

  add(store: WatchedStore, fail: LateCall['fail'], nowMs: number): LateCall {
    const progressBefore = store.queueProgress?.()
    if (this.#calls.size === 0) {
      this.#lagMs = 0
      this.#lastAnswer = { atMs: Number.NaN, responsiveMs: 0 }
      answersOf(store).progress = progressBefore
      this.#scheduleCheck(nowMs, this.#timeoutMs / checksPerTimeout)
    }
    const call = { store, fail, progressBefore, sinceMs: this.#responsiveMs(nowMs) }
    this.#calls.add(call)
    return call
  }

  remove(call: LateCall): void {
    const wasWaiting = this.#calls.delete(call)
    if (wasWaiting && this.#calls.size === 0) this.#timer?.cancel()
  }

  markOverloaded(error: Error): void {
    overloadErrors.add(error)
    const nowMs = this.#context.runtime.clock.monotonicMs()
    if (nowMs - this.#reportedMs < reportEveryMs) return
    this.#reportedMs = nowMs
    this.#context.observer.event('storeOverloaded', { subject: this.#subject })
  }

  #responsiveMs(atMs: number): number {
    return Math.min(atMs, this.#checkAtMs) - this.#lagMs
  }

  #scheduleCheck(nowMs: number, delayMs: number): void {
    this.#checkAtMs = nowMs + delayMs
    this.#timer = this.#context.runtime.timers.schedule(delayMs, () => this.#check())
  }

  /** On the responsive clock. Progress in the driver's own queue counts as an answer. */
  #lastAnswerMs(store: WatchedStore, nowMs: number): number {
    const answers = answersOf(store)
    const progress = store.queueProgress?.()
    if (progress !== answers.progress) Object.assign(answers, { progress, atMs: nowMs })
    const { atMs } = answers
    if (atMs !== this.#lastAnswer.atMs)
      this.#lastAnswer = { atMs, responsiveMs: this.#responsiveMs(atMs) }
    return this.#lastAnswer.responsiveMs
  }

  /** Fails the calls whose time is over, up to the first that has some left. */
  #check(): void {
    const timeoutMs = this.#timeoutMs
    const nowMs = this.#context.runtime.clock.monotonicMs()
    let leftMs = 0
    for (const call of this.#calls) {
      const startMs = call.sinceMs - lateShare * timeoutMs
      const silentAtMs = Math.max(startMs, this.#lastAnswerMs(call.store, nowMs)) + timeoutMs
      const endMs = Math.min(silentAtMs, startMs + timeoutsMax * timeoutMs)
      leftMs = endMs - this.#responsiveMs(nowMs)
      if (leftMs >= 1) break
      this.#calls.delete(call)
      const message = `no answer within ${Math.round(endMs - startMs)} ms`
      const error = new DeadlineExceededError('unknown', message, { details: { timeoutMs } })
      const isSilent = endMs === silentAtMs
      if (!isSilent) this.markOverloaded(error)
      call.fail(error, isSilent)
    }
    this.#lagMs += Math.max(0, nowMs - this.#checkAtMs)
    if (this.#calls.size > 0)
      this.#scheduleCheck(nowMs, Math.min(leftMs, timeoutMs / checksPerTimeout))
  }
}

export function createResponseLimit(
  context: LimitContext,
  options: ResponseLimitOptions,
): ResponseLimit {
  const { clock, timers } = context.runtime
  const { timeoutMs, hasSeveralServers = false } = options
  const deadlines = createDeadlines(clock, timers, { keepsAlive: true, areFixed: true })
  const lateAfterMs = lateShare * timeoutMs
  const lateCalls = new LateCalls(context, options)

  return (store, call) =>
    new Promise((resolve, reject) => {
      let late: LateCall | undefined
      /** An answer after a timeout must not make a server that is too slow look like a queue. */
      let isAnswerIgnored = false
      function fail(error: Error, isSilent: boolean): void {
        isAnswerIgnored = isSilent
        reject(error)
      }
      const deadline = createDeadline(clock.monotonicMs() + lateAfterMs, (nowMs) => {
        deadlines.remove(deadline)
        late = lateCalls.add(store, fail, nowMs)
      })
      deadlines.add(deadline)
      function end(): void {
        if (late === undefined) deadlines.remove(deadline)
        else lateCalls.remove(late)
      }
      Promise.resolve(call).then(
        (result) => {
          end()
          const extendsOtherCalls = late === undefined ? !hasSeveralServers : !isAnswerIgnored
          if (extendsOtherCalls) answersOf(store).atMs = clock.monotonicMs()
          resolve(result)
        },
        (error: unknown) => {
          end()
          // The driver has its own limit on the wait for a connection.
          const hasQueueMoved = late && late.progressBefore !== store.queueProgress?.()
          if (hasQueueMoved && error instanceof UnavailableError) lateCalls.markOverloaded(error)
          reject(error)
        },
      )
    })
}
