/**
 * Load shedding: refuses work at the door while this process is behind with what it has, or when the caller will have
 * given up before the answer comes.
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
/** After so long without a look, what was measured says nothing. */
const freshMs = 1_000

class LoadShedding implements Gate<number> {
  readonly #context: RuleContext
  readonly #delayMsMax: number
  #delayMs = 0
  #measuredMs = Number.NEGATIVE_INFINITY
  #isLooking = false
  /** How long a call takes, about. */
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
      // Else one slow answer could refuse all others for ever.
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

  /** A timer tells by how much it is late. There is none while nobody calls. */
  #look(nowMs: number): void {
    if (this.#isLooking) return
    this.#isLooking = true
    const { timers } = this.#context.runtime
    const measured = (): void => {
      const thenMs = this.#nowMs()
      const lateMs = Math.max(0, thenMs - nowMs - lookMs)
      // Rises at once and falls by halves: one good moment does not mean that it is over.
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
