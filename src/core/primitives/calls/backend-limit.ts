/**
 * Finds the concurrency that the work behind a queue can take. A connection pool, a processor or a server has a queue of its own,
 * which is first in, first out and knows no deadlines. Once that is longer than the timeout, every call fails. So calls are held
 * back in our queue, where they can be shed.
 *
 * It has three phases:
 *
 * 1. Unlimited, until calls show such a queue: they pile up, and none is fast any more (as in CoDel).
 * 2. Unconfirmed. A backend that gets slower at any concurrency can look the same, so the limit only keeps a flood from doubling
 *    more than once a round trip.
 * 3. Confirmed, when calls time out behind each other, or when a flood is far beyond what can be answered in time. The limit moves
 *    with each call, as a congestion window does: it grows while answers meet a target latency, and falls otherwise.
 *
 * A limit that is no longer reached is lifted.
 *
 * Each key of a `FairQueue` has its own instance. The comments use these terms:
 *
 *   other queue   the one inside the backend, which shows only in the latency
 *   base          the latency without queueing: the lowest moving average so far
 *   budget        how long a caller waits in all: until its deadline, or `patienceMs` if that is shorter
 *   target        the latency that the limit aims at: the base, and a quarter of what the budget leaves above it
 *   fast          an answer within twice the base plus `noiseMs`, and within the target
 *   miss          a call that was abandoned under a limit, after it had run for longer than the target
 *   overtaken     a call that a later one has passed with an answer within the target (any answer, while unconfirmed)
 *   capacity      calls per millisecond, as `LatencyTrend` estimates it from slow answers
 *
 * Example: a pool of 10 connections answers in 20 ms, so its capacity is 0.5, and callers wait 1_000 ms. Answers up to 60 ms
 * are fast, and the target is 265 ms. By Little's law, 0.5 * 265 = 132 running calls meet the target. If a flood brings more
 * than 750 calls (`excessMin` budgets of work) while the latency is still low, the limit is cut to those 132.
 *
 * The phase is not stored. It is unlimited while `#limit` is infinite, and confirmed while `#misses` is at least `missesMin`.
 *
 *   unlimited to unconfirmed   `#onSlow`: a streak of slow calls, with far more running than usual
 *   unconfirmed to confirmed   `onAbandoned`: enough misses, with no answer to a later call in between
 *   either to confirmed        `#cutToCapacity`: a flood predicts timeouts
 *   confirmed to unconfirmed   `#onStartedBeforeCut`: the estimate was too low; `#onLate`: a lower limit has not helped
 *   any to unlimited           `#lift`: the limit is unused, or calls have paused
 *
 * `isTentative` is independent of confirmation. It only tells the queue whether a call has been lost under this limit.
 */
import { LatencyTrend, SlowStreak, UsualLoad } from './backend-statistics.ts'

export interface TimedCall {
  readonly arrivedMs: number
  /** When it started. */
  readonly sinceMs: number
  readonly deadlineMs: number
  /** It includes the call itself. */
  readonly runningAtStart: number
}

export interface Load {
  /** It includes the call that has ended. */
  readonly running: number
  readonly waiting: number
}

const limitMin = 2
/** Room above the running calls, so that a limit holds nothing back unless they go on piling up. */
const headroom = 1.25
/** The evidence for a limit: so many calls in a row are slow, while at least `runningMin` run, and twice as many as usual. */
const slowCallsMin = 8
const runningMin = 16
/** If the running calls grow by more than this factor during one call, the cause is hardly a drift of the latency. */
const driftGrowthMax = 3
/** Delays below this are noise, such as a garbage collection. */
const noiseMs = 20
/** The part of a caller's spare time that may be spent in the other queue. Hedged attempts begin at a third. */
const queueingShare = 0.25
/** The limit is lifted when it has not been needed for this long and calls are fast. Otherwise it lasts two timeouts longer. */
const unusedMs = 1_000
/** Before any timeout, the calls must be so many times what the backend can answer in time, because its capacity is an estimate. */
const excessMin = 1.5
/** So many timeouts confirm that the backend is overloaded. */
const missesMin = 4
/** How many answers must show that a lower limit has not made calls faster. */
const proofCalls = 16
/** Until so many calls have been answered, the base latency is unknown and every answer counts as fast. */
const warmUpAnswers = 4

export class BackendLimit {
  /** The most calls that may run. It moves in fractions of a slot. */
  #limit = Number.POSITIVE_INFINITY
  /** The time after which callers leave, if they do so before their deadlines. HTTP clients do not send theirs. */
  patienceMs: number = Number.POSITIVE_INFINITY
  /** No call has been lost since the limit was set. */
  #isTentative = true
  #answers = 0
  /** The moving average of the latency. */
  #meanMs = 0
  #lastLatencyMs = 0
  /** The latency without queueing. */
  #baseMs = Number.POSITIVE_INFINITY
  readonly #usual = new UsualLoad()
  readonly #slow = new SlowStreak()
  readonly #trend = new LatencyTrend()
  /** When `#cutToCapacity` last ran. The slow answers of calls that started earlier do not lower the new limit. */
  #cutAtMs = Number.NEGATIVE_INFINITY
  /** A concurrency that is believed to meet the target. A limit that has fallen far below it jumps back: see `#onTimely`. */
  #provenRunning = 0
  #lastStartMs = 0
  /** When the limit was last reached. */
  #neededAtMs = 0
  /** When a call last timed out. */
  #missedAtMs = Number.NEGATIVE_INFINITY
  /** The latest start among the calls that were answered within the target. */
  #timelyStartMs = Number.NEGATIVE_INFINITY
  /** The misses that count towards confirmation. `#cutToCapacity` confirms the limit by setting this to `missesMin`. */
  #misses = 0
  /** Set while `#onLate` lowers the limit. The next answer that meets the target ends it. */
  #descent: Descent | undefined

  /** A limit that rests on a forecast may delay calls, but is no reason to refuse them: the backend may yet speed up. */
  get isTentative(): boolean {
    return this.#isTentative && !this.#isUnlimited
  }

  /** A waiting call has been shed, or has run out of time. */
  onShed(): void {
    if (!this.#isUnlimited) this.#isTentative = false
  }

  /** Beyond the limit, a call starts now and then, because calls that hang may hold all slots. */
  allows(running: number, clock: { monotonicMs(): number }): boolean {
    if (running + 1 <= this.#limit) return true
    return clock.monotonicMs() - this.#lastStartMs > Math.max(100, 4 * this.#baseMs)
  }

  onStarted(call: TimedCall, nowMs: number): void {
    // After a pause, whatever had lowered the limit is over.
    const isAfterPause =
      call.runningAtStart === 1 && nowMs - this.#lastStartMs > this.#budgetMs(call)
    if (isAfterPause && !this.#isUnlimited) this.#lift()
    this.#lastStartMs = nowMs
  }

  onAnswered(call: TimedCall, load: Load, nowMs: number): void {
    const tookMs = nowMs - call.sinceMs
    this.#recordLatency(tookMs)
    const targetMs = this.#targetMs(call)
    const fastMs = Math.min(2 * this.#baseMs + noiseMs, targetMs)
    const isFast = this.#answers < warmUpAnswers || tookMs <= fastMs
    const demand = load.running + load.waiting
    if (isFast) this.#trend.reset()
    else this.#trend.add(tookMs, call.runningAtStart, demand)
    if (!this.#isConfirmed && this.#predictsTimeouts(call, demand)) this.#cutToCapacity(call, nowMs)

    if (this.#isUnlimited) {
      this.#detectQueue(call, load.running, isFast, nowMs)
      return
    }
    this.#adjustLimit(call, load, targetMs, nowMs)
    this.#liftIfUnused(call, load.running, isFast, nowMs)
  }

  /** The caller of a running call has gone, or its deadline has passed. */
  onAbandoned(call: TimedCall, running: number, nowMs: number): void {
    if (this.#isUnlimited) {
      const tookMs = nowMs - call.sinceMs
      if (tookMs <= this.#baseMs) return
      // After a cold start the base is too high, and answers pass for fast until they are too late.
      if (2 * this.#lastLatencyMs > tookMs) this.#slow.answers += 1
      // A growing queue shows in slow answers before it does in timeouts. Timeouts alone are an outage.
      if (this.#slow.answers >= 2) this.#onSlow(running, nowMs, true)
      return
    }
    if (this.#wasOvertaken(call)) {
      this.#onOvertaken(call, running, nowMs)
      return
    }
    this.onLeft(call, nowMs)
    // The call had spent most of its budget in our queue, so its timeout says nothing about the other queue.
    if (nowMs - call.sinceMs <= this.#targetMs(call)) return
    this.#neededAtMs = nowMs
    this.#missedAtMs = nowMs
    this.#misses += 1
    this.#isTentative = false
    this.#limit = Math.max(limitMin, Math.min(this.#limit, running) - 1)
  }

  /** A caller has given up on a waiting or running call. Its age then is a sample for `patienceMs`. */
  onLeft({ arrivedMs, deadlineMs }: TimedCall, nowMs: number): void {
    const ageMs = nowMs - arrivedMs
    if (this.#isUnlimited) return
    // Neither a caller that cancels at once nor one that waits for its deadline shows a timeout of its own.
    const hasLeftAtOnce = ageMs <= this.#baseMs + noiseMs
    const isNearDeadline = ageMs >= 0.8 * (deadlineMs - arrivedMs)
    if (hasLeftAtOnce || isNearDeadline) return
    if (this.patienceMs === Number.POSITIVE_INFINITY) this.patienceMs = ageMs
    else this.patienceMs += (ageMs - this.patienceMs) / 8
  }

  get #isUnlimited(): boolean {
    return this.#limit === Number.POSITIVE_INFINITY
  }

  get #isConfirmed(): boolean {
    return this.#misses >= missesMin
  }

  /** How long the caller will wait in all. */
  #budgetMs({ arrivedMs, deadlineMs }: TimedCall): number {
    return Math.min(deadlineMs - arrivedMs, this.patienceMs)
  }

  /** The latency that the limit aims at. */
  #targetMs(call: TimedCall): number {
    return this.#baseMs + queueingShare * Math.max(0, this.#budgetMs(call) - this.#baseMs)
  }

  #recordLatency(tookMs: number): void {
    this.#answers += 1
    this.#lastLatencyMs = tookMs
    this.#meanMs += (tookMs - this.#meanMs) / Math.min(this.#answers, 16)
    if (this.#answers >= warmUpAnswers) this.#baseMs = Math.min(this.#baseMs, this.#meanMs)
  }

  /** Latency that rises by itself looks like a queue too, but then fewer calls are answered than before. */
  get #hasThroughputFallen(): boolean {
    return this.#usual.hasThroughputAbove(headroom * this.#trend.capacity)
  }

  /**
   * Whether a flood has brought more calls than the backend can answer in time. The forecast may be wrong, so it counts only
   * while the latency is at most half the budget: the calls that a cut holds back then have time to spare.
   */
  #predictsTimeouts(call: TimedCall, demand: number): boolean {
    if (!this.#trend.showsFlood || this.#hasThroughputFallen) return false
    const budgetMs = this.#budgetMs(call)
    if (2 * this.#lastLatencyMs > budgetMs) return false
    // A drift of the latency does not foretell a wait that is several times the present one.
    const backlogMs = demand / this.#trend.capacity
    return backlogMs > Math.max(excessMin * budgetMs, 4 * this.#lastLatencyMs)
  }

  /**
   * Lowers the limit to capacity times target, which by Little's law is the concurrency that meets the target, and confirms it.
   */
  #cutToCapacity(call: TimedCall, nowMs: number): void {
    this.#provenRunning = Math.max(limitMin, this.#trend.capacity * this.#targetMs(call))
    this.#limit = Math.min(this.#limit, this.#provenRunning)
    this.#misses = missesMin
    this.#cutAtMs = nowMs
    this.#neededAtMs = nowMs
  }

  #detectQueue(call: TimedCall, running: number, isFast: boolean, nowMs: number): void {
    if (isFast) {
      this.#usual.addFastAnswer(call.sinceMs, running, nowMs)
      this.#slow.reset()
      return
    }
    // In a queue, all calls wait about equally long.
    const isFarBelowSlowest = 2 * (nowMs - call.sinceMs) < this.#slow.slowestMs
    if (isFarBelowSlowest) this.#slow.reset()
    else this.#onSlowAnswer(call, running, nowMs)
  }

  /** In a growing queue, later calls take longer. After a freeze all answers are slow too, but later calls have waited less. */
  #onSlowAnswer({ sinceMs, runningAtStart }: TimedCall, running: number, nowMs: number): void {
    const tookMs = nowMs - sinceMs
    this.#slow.answers += 1
    this.#slow.slowestMs = Math.max(this.#slow.slowestMs, tookMs)
    this.#slow.first ??= { sinceMs, tookMs }
    const { first } = this.#slow
    const isGrowing = sinceMs >= first.sinceMs && tookMs >= headroom * first.tookMs
    const mayBeDrift = this.#hasThroughputFallen && running < driftGrowthMax * runningAtStart
    this.#onSlow(running, nowMs, isGrowing && !mayBeDrift)
  }

  /** Sets the first limit when there is enough evidence. */
  #onSlow(running: number, nowMs: number, suggestsQueue: boolean): void {
    this.#slow.calls += 1
    this.#slow.runningMax = Math.max(this.#slow.runningMax, running)
    if (!suggestsQueue || this.#slow.calls < slowCallsMin) return
    if (running < Math.max(runningMin, 2 * this.#usual.running)) return
    this.#limit = headroom * this.#slow.runningMax
    this.#provenRunning = this.#usual.running
    this.#neededAtMs = nowMs
  }

  /** Moves a finite limit after an answer. A late answer lowers it only if the limit was reached and can be the cause. */
  #adjustLimit(call: TimedCall, load: Load, targetMs: number, nowMs: number): void {
    const { running } = load
    const tookMs = nowMs - call.sinceMs
    const ageMs = nowMs - call.arrivedMs
    // This caller has waited longer than the estimate, so the estimate rises.
    if (ageMs > this.patienceMs) this.patienceMs += (ageMs - this.patienceMs) / 8
    const isReached = running + 1 > this.#limit
    if (isReached) this.#neededAtMs = nowMs

    if (!this.#isConfirmed) this.#onUnconfirmed(call, load, tookMs)
    else if (tookMs <= targetMs) this.#onTimely(call, running, targetMs - tookMs, targetMs)
    else if (call.sinceMs <= this.#cutAtMs) this.#onStartedBeforeCut(call, running, tookMs)
    else if (this.#wasOvertaken(call)) this.#onOvertaken(call, running, nowMs)
    else if (isReached) this.#onLate(call, nowMs)
  }

  #liftIfUnused(call: TimedCall, running: number, isFast: boolean, nowMs: number): void {
    const graceMs = isFast ? 0 : 2 * this.#budgetMs(call)
    if (nowMs - this.#neededAtMs <= unusedMs + graceMs) return
    this.#lift()
    if (isFast) return
    // Calls are slow although none is held back, so this is the backend's new normal.
    this.#baseMs = this.#meanMs
    this.#usual.running = running
  }

  /** A call that was much faster than the estimated capacity allows refutes the estimate. */
  #onStartedBeforeCut(call: TimedCall, running: number, tookMs: number): void {
    const callsPerMs = call.runningAtStart / tookMs
    if (callsPerMs <= (2 * this.#provenRunning) / this.#targetMs(call)) return
    this.#misses = 0
    this.#limit = headroom * Math.max(running, call.runningAtStart)
  }

  /** A call that a later one has passed was slow by itself, because a queue is first in, first out. */
  #wasOvertaken({ sinceMs }: TimedCall): boolean {
    return this.#timelyStartMs > sinceMs
  }

  /**
   * The call was slow by itself and has held a slot meanwhile. If a call that started in the second half of its run has been
   * answered in time, the backend has room, and the limit grows by one slot.
   */
  #onOvertaken({ sinceMs }: TimedCall, running: number, nowMs: number): void {
    if (this.#timelyStartMs > (sinceMs + nowMs) / 2) this.#grow(running, 1)
  }

  /** Any answer is good enough until calls time out. */
  #onUnconfirmed(call: TimedCall, { running, waiting }: Load, tookMs: number): void {
    this.#timelyStartMs = Math.max(this.#timelyStartMs, call.sinceMs)
    if (call.sinceMs > this.#missedAtMs) this.#misses = 0
    // While none waits, the limit keeps ahead of a drifting latency.
    const slotsMin = waiting === 0 ? 0.5 : 0.1
    this.#grow(running, Math.max(slotsMin, 1 - tookMs / this.#budgetMs(call)))
  }

  /** The limit doubles in each round trip while nothing queues, and grows ever more slowly towards the target. */
  #onTimely(call: TimedCall, running: number, spareMs: number, targetMs: number): void {
    this.#timelyStartMs = Math.max(this.#timelyStartMs, call.sinceMs)
    this.#descent = undefined
    if (this.#limit < this.#provenRunning / 2) {
      // After an outage the limit jumps to half of the proven concurrency instead of climbing slot by slot. That value is
      // halved too, so if the capacity has really fallen, each jump is smaller than the last.
      this.#provenRunning /= 2
      this.#limit = this.#provenRunning
    } else if (running + 1 > this.#limit) {
      this.#provenRunning += (call.runningAtStart - this.#provenRunning) / 16
    }
    const spareShare = Math.min(1, spareMs / Math.max(1, targetMs - this.#baseMs))
    this.#grow(running, spareShare ** 2)
  }

  /** A limit that is far above the running calls is untested, and does not grow. */
  #grow(running: number, slots: number): void {
    if (headroom * running + 1 > this.#limit) this.#limit += slots
  }

  /**
   * Handles an answer that missed the target while the limit was reached. Each one lowers the limit by a quarter of a slot, and
   * advances a `Descent`, which tests whether that helps:
   *
   * 1. Until the limit has halved, record the highest mean latency.
   * 2. Then average the latency of calls that started after the halving.
   * 3. If that is over 20% lower, start the next descent from here. Otherwise the backend is slow at any concurrency: take its
   *    latency as the new base, and restore the limit as an unconfirmed one.
   */
  #onLate(call: TimedCall, nowMs: number): void {
    this.#descent ??= descentFrom(this.#limit, 0)
    const descent = this.#descent
    this.#limit = Math.max(limitMin, this.#limit - 0.25)
    if (descent.halvedAtMs === undefined) {
      descent.slowestMs = Math.max(descent.slowestMs, this.#meanMs)
      if (this.#limit <= Math.max(limitMin, descent.fromLimit / 2)) descent.halvedAtMs = nowMs
      return
    }
    // A call that started before the last miss may have queued behind abandoned calls, so it is no fair sample. At `limitMin`
    // every sample counts.
    const isClean = this.#limit === limitMin || call.sinceMs > this.#missedAtMs
    if (call.sinceMs < descent.halvedAtMs || !isClean) return
    descent.answers += 1
    descent.meanMs += (nowMs - call.sinceMs - descent.meanMs) / descent.answers
    if (descent.answers < Math.min(proofCalls, 2 * this.#limit)) return
    const hasHelped = descent.meanMs < 0.8 * descent.slowestMs
    if (hasHelped) {
      this.#descent = descentFrom(this.#limit, descent.meanMs)
      if (this.#limit === limitMin) this.#descent.halvedAtMs = nowMs
      return
    }
    this.#descent = undefined
    this.#misses = 0
    this.#meanMs = descent.meanMs
    this.#baseMs = descent.meanMs
    this.#limit = Math.max(descent.fromLimit, this.#provenRunning, runningMin)
  }

  #lift(): void {
    this.#limit = Number.POSITIVE_INFINITY
    this.patienceMs = Number.POSITIVE_INFINITY
    this.#misses = 0
    this.#descent = undefined
    this.#isTentative = true
    this.#trend.reset()
    this.#slow.reset()
  }
}

/** An experiment: does half the limit make answers faster? */
interface Descent {
  readonly fromLimit: number
  slowestMs: number
  halvedAtMs: number | undefined
  /** The number and the mean latency of the answers to calls that started after `halvedAtMs`. */
  answers: number
  meanMs: number
}

function descentFrom(fromLimit: number, slowestMs: number): Descent {
  return { fromLimit, slowestMs, halvedAtMs: undefined, answers: 0, meanMs: 0 }
}
