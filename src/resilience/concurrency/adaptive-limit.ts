/**
 * An adaptive concurrency limit (Envoy, "adaptive concurrency"). Latency above the baseline shows that calls are queueing at
 * the server, so the limit falls. Otherwise it grows.
 */

import { requireInteger, requireOptions } from '../../ports/arguments.ts'
import { deferUnknownOptions } from '../../ports/options/deferred-warnings.ts'
import { optionNames } from '../../ports/options/option-names.ts'
import type { Executor, Rule, RuleContext } from '../executor.ts'
import { type CallEnd, type Gate, gated } from '../gate.ts'
import { Slots } from './slots.ts'

const names = optionNames<AdaptiveLimitOptions>({
  concurrencyMax: true,
  concurrencyMin: true,
  waitMs: true,
})

export interface AdaptiveLimitOptions {
  /**
   * The upper bound of the limit. 1 to 100_000.
   * @defaultValue 200
   */
  readonly concurrencyMax?: number
  /**
   * The lower bound of the limit. 1 to `concurrencyMax`.
   * @defaultValue 1
   */
  readonly concurrencyMin?: number
  /**
   * How long a call waits for a free slot. 0 rejects it at once. 0 to 86_400_000.
   * @defaultValue 0
   */
  readonly waitMs?: number
}

/**
 * An adaptive concurrency limit for `policy`. The limit starts at 20, grows while latency stays low, and falls when
 * latency rises or most calls fail. Calls above it are rejected with `limit-exceeded`.
 */
export function adaptiveLimit(options: AdaptiveLimitOptions = {}): Rule {
  requireOptions('options of adaptiveLimit', options)
  const { concurrencyMax = 200, concurrencyMin = 1, waitMs = 0 } = options
  requireInteger('concurrencyMax', concurrencyMax, 1, 100_000)
  requireInteger('concurrencyMin', concurrencyMin, 1, concurrencyMax)
  requireInteger('waitMs', waitMs, 0, 86_400_000)
  const rule = { rule: 'adaptiveLimit', options, executor: adapting }
  return deferUnknownOptions('adaptiveLimit()', options, names, rule)
}

function adapting(context: RuleContext, options: AdaptiveLimitOptions): Executor {
  return gated(new AdaptiveLimit(context, options))
}

const limitFirst = 20
/** The fewest samples, and the shortest time, for one update of the limit. */
const samplesMin = 10
const decisionMs = 100
/** Latency may exceed the baseline by this factor before the limit falls. */
const tolerance = 1.25
/**
 * The baseline is measured again periodically, with at most `measureLimit` calls in flight. That happens only while latency is
 * above the baseline, since otherwise nothing is queueing.
 */
const measureEveryMs = 30_000
const measureFirstMs = 1_000
const measureLimit = 3

interface Pass {
  readonly startedMs: number
  readonly taken: number
}

class AdaptiveLimit implements Gate<Pass> {
  readonly #context: RuleContext
  readonly #min: number
  readonly #max: number
  readonly #slots: Slots
  /** It can be fractional. */
  #limit: number
  /** The latency when no calls are queueing at the server. */
  #plainMs = Number.POSITIVE_INFINITY
  #sinceMs: number
  #measureAtMs: number
  #isMeasuring = false
  #samples = 0
  #sumMs = 0
  #takenMax = 0
  #failed = 0

  constructor(context: RuleContext, options: AdaptiveLimitOptions) {
    const { concurrencyMax = 200, concurrencyMin = 1, waitMs = 0 } = options
    this.#context = context
    this.#min = concurrencyMin
    this.#max = concurrencyMax
    this.#limit = Math.min(concurrencyMax, Math.max(concurrencyMin, limitFirst))
    this.#slots = new Slots(context.runtime.timers, Math.floor(this.#limit), waitMs)
    this.#sinceMs = this.#nowMs()
    this.#measureAtMs = this.#sinceMs + measureFirstMs
  }

  enter(attempt: Parameters<Slots['enter']>[0]): Pass | Promise<Pass> {
    const waiting = this.#slots.enter(attempt)
    return waiting === undefined ? this.#pass() : waiting.then(() => this.#pass())
  }

  leave({ startedMs, taken }: Pass, end: CallEnd): void {
    // Skip ignored calls. While measuring the baseline, also skip calls that began earlier and may have queued.
    if (end !== 'ignored' && !(this.#isMeasuring && startedMs < this.#sinceMs)) {
      const nowMs = this.#nowMs()
      this.#samples += 1
      this.#sumMs += nowMs - startedMs
      this.#takenMax = Math.max(this.#takenMax, taken)
      if (end === 'failed') this.#failed += 1
      if (this.#samples >= samplesMin) this.#sampled(nowMs)
    }
    this.#slots.leave()
  }

  #pass(): Pass {
    return { startedMs: this.#nowMs(), taken: this.#slots.taken }
  }

  #sampled(nowMs: number): void {
    if (!this.#isMeasuring && nowMs - this.#sinceMs < decisionMs) return
    const meanMs = Math.max(0.001, this.#sumMs / this.#samples)
    if (this.#isMeasuring) this.#plainMs = meanMs
    else this.#decide(meanMs)
    const isDue = nowMs >= this.#measureAtMs && meanMs > this.#plainMs * 1.1
    this.#isMeasuring = isDue && !this.#isMeasuring
    if (this.#isMeasuring) {
      // Jitter keeps processes from measuring at the same time.
      const spread = 1 + 0.2 * this.#context.runtime.random.fraction('measure-latency')
      this.#measureAtMs = nowMs + measureEveryMs * spread
    }
    this.#sinceMs = nowMs
    this.#samples = 0
    this.#sumMs = 0
    this.#takenMax = 0
    this.#failed = 0
    this.#apply()
  }

  #decide(meanMs: number): void {
    this.#plainMs = Math.min(this.#plainMs, meanMs)
    const gradient = Math.max(0.5, Math.min(1, (tolerance * this.#plainMs) / meanMs))
    const next =
      this.#failed * 2 > this.#samples
        ? this.#limit / 2
        : this.#limit * gradient + Math.sqrt(this.#limit)
    // The limit grows only if at least half of it was used.
    const isUsed = this.#takenMax * 2 >= this.#limit
    if (next > this.#limit && !isUsed) return
    this.#limit = Math.min(this.#max, Math.max(this.#min, next))
  }

  #apply(): void {
    const limit = Math.floor(this.#limit)
    this.#slots.limit = this.#isMeasuring ? Math.min(limit, measureLimit) : limit
    this.#context.observer.measure('concurrencyLimit', limit)
    this.#slots.admit()
  }

  #nowMs(): number {
    return this.#context.runtime.clock.monotonicMs()
  }
}
