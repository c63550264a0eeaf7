/**
 * Load shedding rejects new work while the event loop lags, or when the caller's deadline would pass before the work ends.
 */

import { DeadlineExceededError, LimitExceededError } from '../../errors.ts'
import { requireInteger, requireObject } from '../../ports/arguments.ts'
import { deferUnknownOptions } from '../../ports/options/deferred-warnings.ts'
import { optionNames } from '../../ports/options/option-names.ts'
import type { Attempt, Executor, Rule, RuleContext } from '../executor.ts'
import { type CallEnd, type Gate, gated } from '../gate.ts'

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
  requireObject('options of loadShedding', options)
  requireInteger('delayMsMax', options.delayMsMax, 1, 60_000)
  const rule = { rule: 'loadShedding', options, executor: shedding }
  return deferUnknownOptions('loadShedding()', options, names, rule)
}

function shedding(context: RuleContext, { delayMsMax }: LoadSheddingOptions): Executor {
  return gated(new LoadShedding(context, delayMsMax))
}

const lookMs = 20
/** An older measurement is ignored. */
const freshMs = 1_000

class LoadShedding implements Gate<number> {
  readonly #context: RuleContext
  readonly #delayMsMax: number
  #delayMs = 0
  #measuredMs = Number.NEGATIVE_INFINITY
  #isLooking = false
  /** The moving average of a call's duration. */
  #usualMs = 0

  constructor(context: RuleContext, delayMsMax: number) {
    this.#context = context
    this.#delayMsMax = delayMsMax
  }

  enter({ remainingMs }: Attempt): number {
    const nowMs = this.#nowMs()
    this.#look(nowMs)
    if (this.#delayMs > this.#delayMsMax && nowMs - this.#measuredMs < freshMs) {
      throw new LimitExceededError(
        `the event loop of this process is ${Math.round(this.#delayMs)} ms behind; the call was not made`,
        { details: { retryAfterMs: freshMs } },
      )
    }
    const leftMs = remainingMs()
    if (leftMs !== undefined && leftMs < this.#usualMs) {
      // Without this decay, one slow call could cause all later ones to be rejected for ever.
      this.#usualMs *= 0.95
      const message = `a call takes about ${Math.round(this.#usualMs)} ms, and ${Math.floor(leftMs)} ms are left; it was not made`
      throw new DeadlineExceededError('not-applied', message)
    }
    return nowMs
  }

  leave(startedMs: number, end: CallEnd): void {
    if (end !== 'succeeded') return
    this.#usualMs += (this.#nowMs() - startedMs - this.#usualMs) * 0.1
  }

  /** Measures how late a timer fires. No timer runs while there are no calls. */
  #look(nowMs: number): void {
    if (this.#isLooking) return
    this.#isLooking = true
    const { timers } = this.#context.runtime
    const measured = (): void => {
      const thenMs = this.#nowMs()
      const lateMs = Math.max(0, thenMs - nowMs - lookMs)
      // The estimate rises at once but only halves, because one good sample does not prove recovery.
      this.#delayMs = Math.max(lateMs, this.#delayMs / 2)
      this.#measuredMs = thenMs
      this.#isLooking = false
    }
    timers.schedule(lookMs, measured, { background: true })
  }

  #nowMs(): number {
    return this.#context.runtime.clock.monotonicMs()
  }
}
