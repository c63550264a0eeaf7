/**
 * Recognizes a queue in a run of slow answers. There a call waits for those ahead of it, so its latency grows with the calls that
 * ran at its start, and the ratio of the two stays the same: by Little's law it is the capacity. If a backend is merely slow, more
 * calls take no longer.
 */

/** Fewer answers can fit by chance. */
const answersMin = 8
/** By this factor the latency must grow, and by no more may the ratio vary. */
const factor = 1.5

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
