/**
 * Load shedding rejects new work while the event loop lags, or when the caller's deadline would pass before the work ends.
 */

import { DeadlineExceededError, LimitExceededError } from '../../errors/errors.ts'
import { requireInteger, requireObject } from '../../options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../options/option-names.ts'
import { type Admission, type CallOutcome, withAdmission } from '../admission.ts'
import type { Attempt, Executor, Rule, RuleContext } from '../executor.ts'

const names = optionNames<LoadSheddingOptions>(
  { delayMsMax: true },
  { maxEventLoopDelay: 'delayMsMax' },
)

export interface LoadSheddingOptions {
  /** Calls are rejected while the event loop delay exceeds this. 1 to 60_000. */
  readonly delayMsMax: number
}

/**
 * A load shedding rule for `policy`. It rejects calls with `limit-exceeded` while the event loop lags, and with
 * `deadline-exceeded` when less time is left than a call usually takes.
 */
export function loadShedding(options: LoadSheddingOptions): Rule {
  requireObject('options of loadShedding', options, ['delayMsMax'])
  requireInteger('delayMsMax', options.delayMsMax, 1, 60_000)
  requireKnownOptions('loadShedding()', options, names)
  return { rule: 'loadShedding', options, executor: createExecutor }
}

function createExecutor(context: RuleContext, { delayMsMax }: LoadSheddingOptions): Executor {
  return withAdmission(new LoadShedding(context, delayMsMax))
}

const sampleMs = 20
/** An older measurement is ignored. */
const freshMs = 1_000

class LoadShedding implements Admission<number> {
  readonly #context: RuleContext
  #delayMsMax: number
  #delayMs = 0
  #measuredMs = Number.NEGATIVE_INFINITY
  #isSampling = false
  /** The moving average of a call's duration. */
  #averageMs = 0

  constructor(context: RuleContext, delayMsMax: number) {
    this.#context = context
    this.#delayMsMax = delayMsMax
  }

  acquire({ remainingMs }: Attempt): number {
    const nowMs = this.#nowMs()
    this.#sampleDelay(nowMs)
    if (this.#delayMs > this.#delayMsMax && nowMs - this.#measuredMs < freshMs) {
      this.#context.onRejected?.()
      throw new LimitExceededError(
        `the event loop of this process is ${Math.round(this.#delayMs)} ms behind; the call was not made`,
        { details: { retryAfterMs: freshMs } },
      )
    }
    const leftMs = remainingMs()
    if (leftMs !== undefined && leftMs < this.#averageMs) {
      // Without this decay, one slow call could cause all later ones to be rejected for ever.
      this.#averageMs *= 0.95
      const message = `a call takes about ${Math.round(this.#averageMs)} ms, and ${Math.floor(leftMs)} ms are left; it was not made`
      this.#context.onRejected?.()
      throw new DeadlineExceededError('not-applied', message)
    }
    return nowMs
  }

  release(startedMs: number, outcome: CallOutcome): void {
    if (outcome !== 'succeeded') return
    this.#averageMs += (this.#nowMs() - startedMs - this.#averageMs) * 0.1
  }

  adjust({ delayMsMax }: LoadSheddingOptions): void {
    this.#delayMsMax = delayMsMax
  }

  /** Measures how late a timer fires. No timer runs while there are no calls. */
  #sampleDelay(nowMs: number): void {
    if (this.#isSampling) return
    this.#isSampling = true
    const { timers } = this.#context.runtime
    const onTimer = (): void => {
      const firedMs = this.#nowMs()
      const lateMs = Math.max(0, firedMs - nowMs - sampleMs)
      // The estimate rises at once but only halves, because one good sample does not prove recovery.
      this.#delayMs = Math.max(lateMs, this.#delayMs / 2)
      this.#measuredMs = firedMs
      this.#isSampling = false
    }
    timers.schedule(sampleMs, onTimer, { background: true })
  }

  #nowMs(): number {
    return this.#context.runtime.clock.monotonicMs()
  }
}
