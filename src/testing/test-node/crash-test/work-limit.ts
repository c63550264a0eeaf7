/**
 * Decides when a scenario counts as endless. No test can know that, so the limits are those beyond which a finite scenario
 * would be of no use either.
 */
import { realMs } from '../scopes.ts'

/** Calls of the store with neither a point nor virtual time in between. */
const burstMax = 10_000
/** Stops all other loops that reach no point, such as a `run` that polls for ever. */
const requestsMax = 100_000
/** Each point is a whole run, so a test takes about as many times as long as one run as it has points. */
const estimateMsMax = 3_600_000
/** With fewer points, a slow machine or a debugger is the more likely reason for a high estimate. */
const estimatePointsMin = 300

export class WorkLimit {
  readonly #isOnly: boolean
  readonly #onExceeded: (error: Error) => void
  /** Real time of the first point. What comes before may be spent on loading modules. */
  #startMs: number | undefined
  #burst = 0
  #burstAtMs = 0
  #requests = 0
  #points = 0
  #lastPoint: string | undefined
  #isExceeded = false

  /** @param isOnly one point is tried, so their number costs nothing. */
  constructor(isOnly: boolean, onExceeded: (error: Error) => void) {
    this.#isOnly = isOnly
    this.#onExceeded = onExceeded
  }

  countRequest(nowMs: number): void {
    if (nowMs !== this.#burstAtMs) this.#burst = 0
    this.#burstAtMs = nowMs
    if (++this.#burst > burstMax)
      this.giveUp(`it had called its store ${burstMax} times in one instant`)
    if (++this.#requests > requestsMax) this.giveUp(`it had called its store ${requestsMax} times`)
  }

  countPoint(name: string): void {
    this.#startMs ??= realMs()
    this.#burst = 0
    this.#lastPoint = name
    if (++this.#points < estimatePointsMin || this.#isOnly) return
    if (this.#points * (realMs() - this.#startMs) > estimateMsMax)
      this.giveUp('trying every point would have taken over an hour')
  }

  giveUp(reason: string): void {
    if (this.#isExceeded) return
    this.#isExceeded = true
    const last = this.#lastPoint === undefined ? '' : ` The last point was: ${this.#lastPoint}.`
    this.#onExceeded(
      new Error(
        `its work does not end, or is too long for a crash test. The test gave up after ${this.#points} points, when ${reason}.${last} Give endless loops, continueAsNew and runLater an end in the test, or cancel them in run().`,
      ),
    )
  }
}
