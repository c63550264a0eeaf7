/**
 * Finds the concurrency that the work behind a queue can take. A connection pool, a processor or a server has a queue of its own,
 * which is first in, first out and knows no deadlines. Once that is longer than the timeout, every call fails. So calls are held
 * back in our queue, where they can be shed.
 *
 * There is no limit until calls show such a queue: they pile up, and none is fast any more (as in CoDel). Calls that hang, or are
 * slow at any concurrency, are no reason for one. The limit then moves with each call, as a congestion window does.
 */

export interface TimedCall {
  readonly arrivedMs: number
  /** When it started. */
  readonly sinceMs: number
  readonly deadlineMs: number
}

export interface Load {
  readonly running: number
  readonly waiting: number
}

const limitMin = 2
/** Room above the running calls, so that a limit holds nothing back unless they go on piling up. */
const headroom = 1.25
/** The evidence for a limit: so many calls in a row are slow, while at least `runningMin` run. */
const slowCallsMin = 8
const runningMin = 16
/** They must also be twice as many as in the mean of this time. */
const usualOverMs = 10_000
/** Delays below this are noise, such as a garbage collection. */
const noiseMs = 20
/** The part of a caller's spare time that may be spent in the other queue. Hedged attempts begin at a third. */
const queueingShare = 0.25
/** The limit is lifted when it has not been needed for this long, and for two timeouts. */
const unusedMsMin = 5_000
/** How many answers must show that a lower limit has not made calls faster. */
const proofCalls = 16

export class BackendLimit {
  /** It can be fractional. */
  #limit = Number.POSITIVE_INFINITY
  /** The time after which callers leave, if they do so before their deadlines. HTTP clients do not send theirs. */
  patienceMs: number = Number.POSITIVE_INFINITY
  #answers = 0
  #meanMs = 0
  /** The latency without queueing. */
  #baseMs = Number.POSITIVE_INFINITY
  /** How many calls run while they are fast. */
  #usualRunning = 0
  #fastAtMs: number | undefined
  /** Since the last fast answer. */
  #slowAnswers = 0
  #slowCalls = 0
  #slowestMs = 0
  #runningMax = 0
  #lastStartMs = 0
  #neededAtMs = 0
  #missedAtMs = Number.NEGATIVE_INFINITY
  /** The latest start among the calls that were answered within the target. */
  #timelyStartMs = Number.NEGATIVE_INFINITY
  /** The limit is falling, because no answer has met the target since this began. */
  #descent: Descent | undefined

  /** Beyond the limit, a call starts now and then, because calls that hang may hold all slots. */
  allows(running: number, clock: { monotonicMs(): number }): boolean {
    if (running + 1 <= this.#limit) return true
    return clock.monotonicMs() - this.#lastStartMs > Math.max(100, 4 * this.#baseMs)
  }

  onStarted(nowMs: number): void {
    this.#lastStartMs = nowMs
  }

  /** @param load includes this call. */
  onAnswered(call: TimedCall, load: Load, nowMs: number): void {
    const tookMs = nowMs - call.sinceMs
    this.#answers += 1
    this.#meanMs += (tookMs - this.#meanMs) / Math.min(this.#answers, 16)
    if (this.#answers >= 4) this.#baseMs = Math.min(this.#baseMs, this.#meanMs)
    const targetMs = this.#targetMs(call)
    const isFast = this.#answers < 4 || tookMs <= Math.min(2 * this.#baseMs + noiseMs, targetMs)
    if (this.#limit === Number.POSITIVE_INFINITY) {
      // In a queue, all calls wait about equally long.
      if (isFast) this.#onFast(load, nowMs)
      else if (2 * tookMs < this.#slowestMs) this.#forgetSlowCalls()
      else this.#onSlow(load, nowMs, tookMs)
      return
    }
    const ageMs = nowMs - call.arrivedMs
    if (ageMs > this.patienceMs) this.patienceMs += (ageMs - this.patienceMs) / 8
    const isReached = load.waiting > 0 || load.running + 1 > this.#limit
    if (isReached) this.#neededAtMs = nowMs
    if (tookMs <= targetMs) this.#onTimely(call, load, targetMs - tookMs, targetMs)
    else if (!this.#wasOvertaken(call, load, nowMs) && isReached) this.#onUntimely(call, nowMs)
    if (nowMs - this.#neededAtMs > Math.max(unusedMsMin, 2 * this.#budgetMs(call))) this.#lift(load)
  }

  /** The caller of a running call has gone, or its deadline has passed. */
  onAbandoned(call: TimedCall, load: Load, nowMs: number): void {
    if (this.#limit === Number.POSITIVE_INFINITY) {
      if (nowMs - call.sinceMs > this.#baseMs) this.#onSlow(load, nowMs)
      return
    }
    // It has not had the time that a call needs anyway.
    if (nowMs - call.sinceMs <= this.#baseMs || this.#wasOvertaken(call, load, nowMs)) return
    this.onLeft(call, nowMs)
    this.#neededAtMs = nowMs
    this.#missedAtMs = nowMs
    this.#limit = Math.max(limitMin, Math.min(this.#limit, load.running) - 1)
  }

  /** A caller has given up. */
  onLeft({ arrivedMs, deadlineMs }: TimedCall, nowMs: number): void {
    const ageMs = nowMs - arrivedMs
    if (this.#limit === Number.POSITIVE_INFINITY) return
    if (ageMs <= 2 * this.#baseMs + noiseMs || ageMs >= 0.8 * (deadlineMs - arrivedMs)) return
    if (this.patienceMs === Number.POSITIVE_INFINITY) this.patienceMs = ageMs
    else this.patienceMs += (ageMs - this.patienceMs) / 8
  }

  #budgetMs({ arrivedMs, deadlineMs }: TimedCall): number {
    return Math.min(deadlineMs - arrivedMs, this.patienceMs)
  }

  #targetMs(call: TimedCall): number {
    return this.#baseMs + queueingShare * Math.max(0, this.#budgetMs(call) - this.#baseMs)
  }

  #onFast({ running }: Load, nowMs: number): void {
    const weight = Math.min(0.25, (nowMs - (this.#fastAtMs ?? nowMs)) / usualOverMs)
    this.#usualRunning += (running - this.#usualRunning) * weight
    this.#fastAtMs = nowMs
    this.#forgetSlowCalls()
  }

  #forgetSlowCalls(): void {
    this.#slowestMs = 0
    this.#slowAnswers = 0
    this.#slowCalls = 0
    this.#runningMax = 0
  }

  #onSlow({ running }: Load, nowMs: number, answerMs?: number): void {
    // A growing queue shows in slow answers before it does in timeouts. Timeouts alone are an outage.
    if (answerMs === undefined && this.#slowAnswers < 2) return
    if (answerMs !== undefined) this.#slowAnswers += 1
    this.#slowestMs = Math.max(this.#slowestMs, answerMs ?? 0)
    this.#slowCalls += 1
    this.#runningMax = Math.max(this.#runningMax, running)
    if (this.#slowCalls < slowCallsMin) return
    if (running < Math.max(runningMin, 2 * this.#usualRunning)) return
    this.#limit = headroom * this.#runningMax
    this.#neededAtMs = nowMs
  }

  /** A call that a later one has passed was slow by itself. If that was much later, it has kept others waiting for nothing. */
  #wasOvertaken({ sinceMs }: TimedCall, load: Load, nowMs: number): boolean {
    if (this.#timelyStartMs > (sinceMs + nowMs) / 2) this.#grow(load, 1)
    return this.#timelyStartMs > sinceMs
  }

  /** The limit doubles in each round trip while nothing queues, and grows ever more slowly towards the target. */
  #onTimely(call: TimedCall, load: Load, spareMs: number, targetMs: number): void {
    this.#timelyStartMs = Math.max(this.#timelyStartMs, call.sinceMs)
    this.#descent = undefined
    this.#grow(load, Math.min(1, spareMs / Math.max(1, targetMs - this.#baseMs)) ** 2)
  }

  #grow({ running, waiting }: Load, slots: number): void {
    if (waiting > 0 || headroom * running + 1 > this.#limit) this.#limit += slots
  }

  /** Lowers the limit. If half of it brings no faster answers, they are slow for another reason, and it is restored. */
  #onUntimely(call: TimedCall, nowMs: number): void {
    this.#descent ??= { fromLimit: this.#limit, slowestMs: 0, halvedAtMs: undefined, answers: 0 }
    const descent = this.#descent
    descent.slowestMs = Math.max(descent.slowestMs, this.#meanMs)
    this.#limit = Math.max(limitMin, this.#limit - 0.25)
    if (this.#limit > Math.max(limitMin, descent.fromLimit / 2)) return
    descent.halvedAtMs ??= nowMs
    // Abandoned calls may still be in the other queue.
    const isClean = this.#limit === limitMin || call.sinceMs > this.#missedAtMs
    if (call.sinceMs < descent.halvedAtMs || !isClean) return
    descent.answers += 1
    if (descent.answers < proofCalls) return
    this.#descent = undefined
    if (this.#meanMs < 0.8 * descent.slowestMs) return
    this.#baseMs = this.#meanMs
    this.#limit = descent.fromLimit
  }

  #lift(load: Load): void {
    this.#limit = Number.POSITIVE_INFINITY
    this.patienceMs = Number.POSITIVE_INFINITY
    this.#descent = undefined
    this.#baseMs = this.#meanMs
    this.#usualRunning = load.running
    this.#forgetSlowCalls()
  }
}

interface Descent {
  readonly fromLimit: number
  slowestMs: number
  halvedAtMs: number | undefined
  answers: number
}
