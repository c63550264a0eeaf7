/**
 * The time limit of calls to a store, for features that bypass a store which is down. A call also waits in this process: for a
 * batch, for a connection, or for a busy event loop. None of that says anything about the server. So a call ends at the limit
 * only if the store has been silent for that long, and otherwise at five times the limit, as overloaded.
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

export function createResponseLimit(
  { runtime: { clock, timers }, observer }: LimitContext,
  { subject, timeoutMs, hasSeveralServers = false }: ResponseLimitOptions,
): ResponseLimit {
  const deadlines = createDeadlines(clock, timers, { keepsAlive: true, areFixed: true })
  const lateAfterMs = timeoutMs / 2
  /** Oldest first. */
  const lateCalls = new Set<LateCall>()
  let timer: Timer | undefined
  let checkAtMs = 0
  /** How much the checks have been delayed in all, since the first of the late calls. */
  let lagMs = 0
  /** The last answer that a check has seen, and its time without the lag. */
  let lastAnswer = { atMs: Number.NaN, responsiveMs: 0 }
  let reportedMs = Number.NEGATIVE_INFINITY

  /** A clock that stops while a check is overdue, because a blocked event loop reads no answers. */
  const responsiveMs = (atMs: number): number => Math.min(atMs, checkAtMs) - lagMs

  function scheduleCheck(nowMs: number, delayMs: number): void {
    checkAtMs = nowMs + delayMs
    timer = timers.schedule(delayMs, check)
  }

  function addLate(store: WatchedStore, fail: LateCall['fail'], nowMs: number): LateCall {
    const progressBefore = store.queueProgress?.()
    if (lateCalls.size === 0) {
      lagMs = 0
      lastAnswer = { atMs: Number.NaN, responsiveMs: 0 }
      answersOf(store).progress = progressBefore
      scheduleCheck(nowMs, timeoutMs / checksPerTimeout)
    }
    const call = { store, fail, progressBefore, sinceMs: responsiveMs(nowMs) }
    lateCalls.add(call)
    return call
  }

  function lastAnswerMs(store: WatchedStore, nowMs: number): number {
    const answers = answersOf(store)
    const progress = store.queueProgress?.()
    if (progress !== answers.progress) Object.assign(answers, { progress, atMs: nowMs })
    const { atMs } = answers
    if (atMs !== lastAnswer.atMs) lastAnswer = { atMs, responsiveMs: responsiveMs(atMs) }
    return lastAnswer.responsiveMs
  }

  function check(): void {
    const nowMs = clock.monotonicMs()
    let leftMs = 0
    for (const call of lateCalls) {
      const startMs = call.sinceMs - lateAfterMs
      const silentAtMs = Math.max(startMs, lastAnswerMs(call.store, nowMs)) + timeoutMs
      const endMs = Math.min(silentAtMs, startMs + timeoutsMax * timeoutMs)
      leftMs = endMs - responsiveMs(nowMs)
      if (leftMs >= 1) break
      lateCalls.delete(call)
      const message = `no answer within ${Math.round(endMs - startMs)} ms`
      const error = new DeadlineExceededError('unknown', message, { details: { timeoutMs } })
      if (endMs < silentAtMs) markOverloaded(error)
      call.fail(error, endMs === silentAtMs)
    }
    lagMs += Math.max(0, nowMs - checkAtMs)
    if (lateCalls.size > 0) scheduleCheck(nowMs, Math.min(leftMs, timeoutMs / checksPerTimeout))
  }

  function markOverloaded(error: Error): void {
    overloadErrors.add(error)
    const nowMs = clock.monotonicMs()
    if (nowMs - reportedMs < reportEveryMs) return
    reportedMs = nowMs
    observer.event('storeOverloaded', { subject })
  }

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
        late = addLate(store, fail, nowMs)
      })
      deadlines.add(deadline)
      function end(): void {
        if (late === undefined) deadlines.remove(deadline)
        else if (lateCalls.delete(late) && lateCalls.size === 0) timer?.cancel()
      }
      Promise.resolve(call).then(
        (result) => {
          end()
          const isEvidence = late === undefined ? !hasSeveralServers : !isAnswerIgnored
          if (isEvidence) answersOf(store).atMs = clock.monotonicMs()
          resolve(result)
        },
        (error: unknown) => {
          end()
          // The driver has its own limit on the wait for a connection.
          const hasQueueMoved = late && late.progressBefore !== store.queueProgress?.()
          if (hasQueueMoved && error instanceof UnavailableError) markOverloaded(error)
          reject(error)
        },
      )
    })
}
