/**
 * An adaptive concurrency limit (Envoy, "adaptive concurrency"). Latency above the baseline shows that calls are queueing at
 * the server, so the limit falls. Otherwise it grows.
 */

import { requireInteger, requireOptions } from '../../options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../options/option-names.ts'
import { type Admission, type CallOutcome, withAdmission } from '../admission.ts'
import type { Executor, Rule, RuleContext } from '../executor.ts'
import { type Slot, Slots } from './slots.ts'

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
 * latency rises or most calls fail or get 429. Calls above it are rejected with `limit-exceeded`.
 */
export function adaptiveLimit(options: AdaptiveLimitOptions = {}): Rule {
  requireOptions('options of adaptiveLimit', options)
  const { concurrencyMax = 200, concurrencyMin = 1, waitMs = 0 } = options
  requireInteger('concurrencyMax', concurrencyMax, 1, 100_000)
  requireInteger('concurrencyMin', concurrencyMin, 1, concurrencyMax)
  requireInteger('waitMs', waitMs, 0, 86_400_000)
  requireKnownOptions('adaptiveLimit()', options, names)
  return { rule: 'adaptiveLimit', options, executor: createExecutor }
}

function createExecutor(context: RuleContext, options: AdaptiveLimitOptions): Executor {
  return withAdmission(new AdaptiveLimit(context, options))
}

const initialLimit = 20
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

interface Permit {
  readonly slot: Slot
  readonly startedMs: number
  readonly taken: number
}

class AdaptiveLimit implements Admission<Permit> {
  readonly #context: RuleContext
  #min: number
  #max: number
  readonly #slots: Slots
  /** It can be fractional. */
  #limit: number
  /** The latency when no calls are queueing at the server. */
  #baselineMs = Number.POSITIVE_INFINITY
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
    this.#limit = Math.min(concurrencyMax, Math.max(concurrencyMin, initialLimit))
    this.#slots = new Slots(context, 'adaptiveLimit', Math.floor(this.#limit), waitMs)
    this.#sinceMs = this.#nowMs()
    this.#measureAtMs = this.#sinceMs + measureFirstMs
  }

  acquire(attempt: Parameters<Slots['acquire']>[0]): Permit | Promise<Permit> {
    const slot = this.#slots.acquire(attempt)
    if (slot instanceof Promise) return slot.then((granted) => this.#createPermit(granted))
    return this.#createPermit(slot)
  }

  release({ slot, startedMs, taken }: Permit, outcome: CallOutcome): void {
    // Skip ignored calls. While measuring the baseline, also skip calls that began earlier and may have queued.
    if (outcome !== 'ignored' && !(this.#isMeasuring && startedMs < this.#sinceMs)) {
      const nowMs = this.#nowMs()
      this.#samples += 1
      this.#sumMs += nowMs - startedMs
      this.#takenMax = Math.max(this.#takenMax, taken)
      if (outcome !== 'succeeded') this.#failed += 1
      if (this.#samples >= samplesMin) this.#endSampleWindow(nowMs)
    }
    this.#slots.release(slot, outcome)
  }

  adjust({ concurrencyMax = 200, concurrencyMin = 1, waitMs = 0 }: AdaptiveLimitOptions): void {
    this.#min = concurrencyMin
    this.#max = concurrencyMax
    this.#limit = Math.min(concurrencyMax, Math.max(concurrencyMin, this.#limit))
    this.#apply()
    this.#slots.setWaitMs(waitMs)
  }

  #createPermit(slot: Slot): Permit {
    return { slot, startedMs: this.#nowMs(), taken: this.#slots.taken }
  }

  #endSampleWindow(nowMs: number): void {
    if (!this.#isMeasuring && nowMs - this.#sinceMs < decisionMs) return
    const meanMs = Math.max(0.001, this.#sumMs / this.#samples)
    if (this.#isMeasuring) this.#baselineMs = meanMs
    else this.#updateLimit(meanMs)
    const isDue = nowMs >= this.#measureAtMs && meanMs > this.#baselineMs * 1.1
    this.#isMeasuring = isDue && !this.#isMeasuring
    if (this.#isMeasuring) {
      // Jitter keeps processes from measuring at the same time.
      const jitter = 1 + 0.2 * this.#context.runtime.random.fraction('measure-latency')
      this.#measureAtMs = nowMs + measureEveryMs * jitter
    }
    this.#sinceMs = nowMs
    this.#samples = 0
    this.#sumMs = 0
    this.#takenMax = 0
    this.#failed = 0
    this.#apply()
  }

  #updateLimit(meanMs: number): void {
    this.#baselineMs = Math.min(this.#baselineMs, meanMs)
    const gradient = Math.max(0.5, Math.min(1, (tolerance * this.#baselineMs) / meanMs))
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
    this.#context.observer.measure('concurrencyLimit', limit)
    this.#slots.setLimit(this.#isMeasuring ? Math.min(limit, measureLimit) : limit)
  }

  #nowMs(): number {
    return this.#context.runtime.clock.monotonicMs()
  }
}
