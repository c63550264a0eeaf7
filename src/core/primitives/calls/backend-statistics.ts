/**
 * The measurements from which `BackendLimit` tells a backend with a queue from one that has merely become slower.
 */

/** The usual load is a moving average over about this time. */
const usualOverMs = 10_000

/** The load on the backend while it answers fast. */
export class UsualLoad {
  /** The mean number of running calls. */
  running = 0
  #answers = 0
  /** The time that `#answers` took. */
  #spanMs = 0
  #lastAnswerAtMs: number | undefined

  addFastAnswer(startedAtMs: number, running: number, nowMs: number): void {
    const gapMs = nowMs - (this.#lastAnswerAtMs ?? startedAtMs)
    const weight = Math.min(0.25, gapMs / usualOverMs)
    this.#answers = this.#answers * (1 - weight) + 1
    this.#spanMs = this.#spanMs * (1 - weight) + gapMs
    this.running += (running - this.running) * weight
    this.#lastAnswerAtMs = nowMs
  }

  hasThroughputAbove(callsPerMs: number): boolean {
    return callsPerMs * this.#spanMs < this.#answers
  }
}

/** The slow calls since the last fast answer. */
export class SlowStreak {
  answers = 0
  /** It includes calls that their callers have abandoned. */
  calls = 0
  first: { readonly sinceMs: number; readonly tookMs: number } | undefined
  slowestMs = 0
  runningMax = 0

  reset(): void {
    this.answers = 0
    this.calls = 0
    this.first = undefined
    this.slowestMs = 0
    this.runningMax = 0
  }
}

/** Fewer answers can fit by chance. */
const answersMin = 8
/** By this factor the latency must grow, and by no more may the ratio vary. */
const factor = 1.5

/**
 * Recognizes a queue in a run of slow answers. There a call waits for those ahead of it, so its latency grows with the calls that
 * ran at its start, and the ratio of the two stays the same: by Little's law it is the capacity. If a backend is merely slow, more
 * calls take no longer.
 */
export class LatencyTrend {
  #answers = 0
  #firstMs = 0
  #lastMs = 0
  #totalMs = 0
  #totalRunning = 0
  #firstDemand = 0
  #lastDemand = 0

  /** Calls for each millisecond. */
  get capacity(): number {
    return this.#totalRunning / this.#totalMs
  }

  get showsQueue(): boolean {
    return this.#answers >= answersMin && this.#lastMs >= factor * this.#firstMs
  }

  /** Calls keep arriving much faster than they are answered, which those of a single burst do not. */
  get showsFlood(): boolean {
    return this.showsQueue && this.#lastDemand - this.#firstDemand >= this.#answers / 2
  }

  /**
   * An answer that does not fit begins a new run.
   * @param demand the calls that run or wait now.
   */
  add(tookMs: number, runningAtStart: number, demand: number): void {
    const expectedMs = runningAtStart / this.capacity
    if (tookMs > factor * expectedMs || expectedMs > factor * tookMs) this.reset()
    if (this.#answers === 0) {
      this.#firstMs = tookMs
      this.#firstDemand = demand
    }
    this.#answers += 1
    this.#lastMs = tookMs
    this.#lastDemand = demand
    this.#totalMs += tookMs
    this.#totalRunning += runningAtStart
  }

  reset(): void {
    this.#answers = 0
    this.#totalMs = 0
    this.#totalRunning = 0
  }
}
