/**
 * Builds a `RateStore` on an engine. It validates arguments, and sends the requests of one event loop tick in one round trip.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { requireInteger, requireList, requireOneOf } from '../../../ports/arguments.ts'
import type { RateAnswer, RateAsk, RateCapabilities, RateStore } from '../../../ports/rate-store.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { requireName } from '../names.ts'
import { turnBatch } from '../turn-batch.ts'
import { capacityOf, type RateState, rateLeft } from './rate-left.ts'

export interface RateEngine {
  readonly capabilities: RateCapabilities
  /** Applies the requests in order, each atomically, and returns their results in that order. */
  take(
    questions: readonly (readonly RateAsk[])[],
  ): Promise<readonly (TakenRates | Promise<TakenRates>)[]>
}

export interface TakenRates {
  readonly allowed: boolean
  /** The state of each limit after the request, in the request's order. */
  readonly states: readonly RateState[]
}

const batchMax = 100

export function rateStore(engine: RateEngine, timers: Timers): RateStore {
  const take = turnBatch<readonly RateAsk[], RateAnswer>({
    defer: timers.defer,
    sizeMax: batchMax,
    inFlightMax: 4,
    async ask(questions) {
      const answers = await engine.take(questions)
      return questions.map((asks, index) => {
        const taken = answers[index]
        return taken instanceof Promise
          ? taken.then((late) => answerOf(asks, late))
          : answerOf(asks, taken)
      })
    },
  })
  return {
    capabilities: engine.capabilities,
    async take(asks) {
      requireAsks(asks)
      return take(asks)
    },
  }
}

function answerOf(asks: readonly RateAsk[], taken: TakenRates | undefined): RateAnswer {
  const { allowed = false, states = [] } = taken ?? {}
  const limits = asks.map((ask, place) => {
    return rateLeft(ask, states[place] ?? { nowMs: 0, used: 0, previous: 0 }, allowed)
  })
  return { allowed, limits }
}

/** @throws {InvalidArgumentError} */
export function requireAsks(asks: readonly RateAsk[]): void {
  requireList('limits', asks, 20)
  for (const ask of asks) requireAsk(ask)
  if (new Set(asks.map(({ key }) => key)).size === asks.length) return
  throw new InvalidArgumentError('two limits of one request have the same key')
}

function requireAsk(ask: RateAsk): void {
  const { key, algorithm, count, everyMs, burst = 1, cost } = ask
  requireName('key', key, 400)
  requireOneOf('algorithm', algorithm, ['bucket', 'fixed-window', 'sliding-window'])
  requireInteger('count', count, 1, 1_000_000)
  requireInteger('everyMs', everyMs, 1, 2_592_000_000)
  requireInteger('burst', burst, 1, 1_000_000)
  requireInteger('cost', cost, 0, capacityOf(ask))
}
