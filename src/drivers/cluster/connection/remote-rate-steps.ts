/**
 * Refunds, resets, blocks and hit counters in the cluster. The client applies them with compare-and-swap, so that they work
 * with members of every release. A block or a counter is stored as `[end, hits, end of the window if frozen, 1]`.
 */
import { OutcomeUnknownError, StoreBusyError } from '../../../core/errors/errors.ts'
import { type RateAsk, rateDurationMaxMs } from '../../../core/ports/rate-store.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { RateEngine } from '../../shared/rates/rate-store.ts'
import { noCounter, type RateStep, type StepResult } from '../../shared/rates/steps.ts'
import { refundRate, type StoredRate } from '../../shared/rates/stored-rate.ts'
import { rateSpace } from '../state-machine/rate-limits.ts'
import type { Take } from './remote-rates.ts'

const attemptsMax = 100

export function applyWithRecords(take: Take, records: RecordStore): RateEngine['apply'] {
  /** Applies all steps of one key in one compare-and-swap, and starts again after a conflict. */
  async function applyToKey(key: string, steps: readonly RateStep[]): Promise<StepResult[]> {
    // This request reads the cluster's clock, and fails if the table has no room for the key.
    const probe: RateAsk = {
      key: key.slice(0, 400).replace(/\p{Cs}/u, ''),
      algorithm: 'bucket',
      count: 1,
      everyMs: 1,
      cost: 0,
    }
    const needsClock = steps.some(([kind]) => kind !== 'clear' && !kind.startsWith('refund'))
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const row = await records.get(rateSpace, key)
      const nowMs = needsClock ? ((await take([[probe]]))[0]?.states[0]?.nowMs ?? 0) : 0
      let state = row && (JSON.parse(row.value) as StoredRate)
      const results = steps.map((step): StepResult => {
        state = applyStep(step, state, nowMs)
        if (state === undefined) return noCounter
        const [endsMs, hits, windowEndsMs] = state
        return [hits, endsMs - nowMs, windowEndsMs === 0 ? -1 : Math.max(0, windowEndsMs - nowMs)]
      })
      const value = state && JSON.stringify(state)
      if (value === row?.value) return results
      const version = await records.put({
        space: rateSpace,
        key,
        expected: row?.version ?? 'absent',
        ...(value === undefined ? { expiresInMs: 0 } : { value }),
        ...(state && needsClock && { expiresInMs: state[0] - nowMs }),
      })
      if (version !== undefined) return results
    }
    throw new StoreBusyError(
      `a rate limit changed during each of ${attemptsMax} attempts to update it`,
    )
  }

  return async (requests) => {
    // A request may have steps for several keys. Keys are independent, so they are updated in parallel.
    const byKey = new Map<string, RateStep[]>()
    for (const step of requests.flat()) byKey.set(step[1], [...(byKey.get(step[1]) ?? []), step])
    const results = new Map<RateStep, Promise<StepResult>>()
    for (const [key, steps] of byKey) {
      const applied = applyToKey(key, steps)
      for (const [index, step] of steps.entries())
        results.set(
          step,
          applied.then((all) => all[index] ?? noCounter),
        )
    }
    await Promise.allSettled(results.values())
    return requests.map(async (steps) => {
      try {
        return (await Promise.all(steps.map((step) => results.get(step)))).at(-1) ?? noCounter
      } catch (cause) {
        if (steps.length === 1) throw cause
        throw new OutcomeUnknownError('the reset may be incomplete; repeat it', { cause })
      }
    })
  }
}

/** @returns The state after the step, or `undefined` if the key is to be deleted. */
function applyStep(
  step: RateStep,
  stored: StoredRate | undefined,
  nowMs: number,
): StoredRate | undefined {
  const [kind, key, durationMs, limit, amount] = step
  if (kind === 'clear') return undefined
  if (kind.startsWith('refund')) {
    const algorithm = kind === 'refund-bucket' ? 'bucket' : 'fixed-window'
    return (
      stored &&
      refundRate({ key, algorithm, everyMs: durationMs, count: limit, cost: amount }, stored)
    )
  }
  const live = stored && stored[0] > nowMs ? stored : undefined
  const [endsMs, hits, windowEndsMs] = live ?? [nowMs + durationMs, 0, 0]
  if (kind === 'block') return [Math.max(endsMs, nowMs + durationMs), 0, 0, 1]
  // A frozen counter, which has the end of its window as its third field, does not change until the penalty ends.
  if (kind === 'read' || windowEndsMs > 0) return live
  if (kind === 'undo') return live && [endsMs, Math.max(0, hits - 1), 0, 1]
  if (kind === 'hit' || hits < limit) return [endsMs, hits + 1, 0, 1]
  // The limit is reached, so the hit starts a penalty, or a longer one.
  const penaltyMs = kind === 'double' ? amount * 2 ** Math.min(42, hits - limit) : amount
  return [
    nowMs + Math.min(rateDurationMaxMs, penaltyMs),
    hits + 1,
    kind === 'freeze' ? endsMs : 0,
    1,
  ]
}
