/**
 * Refunds, resets, blocks and hit counters, in the one form that engines apply. A block or a counter is stored like a limit,
 * under a reserved prefix, so processes of every release delete it when it has expired.
 */
import { requireInteger, requireOneOf } from '../../../core/options/arguments.ts'
import {
  type HitCount,
  type HitPenalty,
  type HitRequest,
  type RateChange,
  rateDurationMaxMs,
} from '../../../core/ports/rate-store.ts'
import { requireName } from '../names.ts'

/** For a refund the numbers are `everyMs`, `count` and `cost`. For a hit they are `windowMs`, and the penalty's `limit` and `forMs`. */
export type RateStep = readonly [
  kind: HitRequest['kind'] | HitPenalty['kind'] | 'block' | 'refund-bucket' | 'refund-window',
  key: string,
  durationMs: number,
  limit: number,
  amount: number,
]

/** `windowLeftMs` is -1 unless the counter is frozen. */
export type StepResult = readonly [hits: number, ttlMs: number, windowLeftMs: number]

export const noCounter: StepResult = [0, 0, -1]

export const blockKeyOf = (key: string): string => `%b/${key}`

const counterPrefix = '%h/'

/** @returns `undefined` for the key of a limit. */
export function reservedKindOf(key: string): 'block' | 'counter' | undefined {
  if (key.startsWith(blockKeyOf(''))) return 'block'
  return key.startsWith(counterPrefix) ? 'counter' : undefined
}

/** A lost count allows one burst, but a lost block or reset can matter for years, so their commit is synced. */
export const changesBlock = (steps: readonly RateStep[]): boolean =>
  steps.some(([, key]) => reservedKindOf(key) === 'block')

export function changeSteps(change: RateChange): RateStep[] {
  const { kind, key } = change
  requireOneOf('kind', kind, ['refund', 'block', 'reset'])
  requireName('key', key, 400)
  if (kind === 'reset') return [key, blockKeyOf(key)].map((one) => ['clear', one, 0, 0, 0])
  if (kind === 'block') {
    requireInteger('forMs', change.forMs, 1, rateDurationMaxMs)
    return [['block', blockKeyOf(key), change.forMs, 0, 0]]
  }
  const { algorithm, everyMs, count, cost } = change
  return [[algorithm === 'bucket' ? 'refund-bucket' : 'refund-window', key, everyMs, count, cost]]
}

export function counterStep(request: HitRequest): RateStep {
  requireOneOf('kind', request.kind, ['hit', 'undo', 'read', 'clear'])
  requireName('key', request.key, 400)
  const key = counterPrefix + request.key
  if (request.kind !== 'hit') return [request.kind, key, 0, 0, 0]
  const { windowMs, penalty } = request
  requireInteger('windowMs', windowMs, 0, rateDurationMaxMs)
  if (penalty === undefined) return ['hit', key, windowMs, 0, 0]
  requireOneOf('kind of the penalty', penalty.kind, ['restart', 'double', 'freeze'])
  requireInteger('limit', penalty.limit, 0, Number.MAX_SAFE_INTEGER)
  requireInteger('forMs', penalty.forMs, 0, rateDurationMaxMs)
  return [penalty.kind, key, windowMs, penalty.limit, penalty.forMs]
}

export function toHitCount([hits, ttlMs, windowLeftMs]: StepResult): HitCount {
  return windowLeftMs < 0 ? { hits, ttlMs } : { hits, ttlMs, windowLeftMs }
}

/** Picks the result of each request's last step from the results of all steps. */
export function lastResults(
  requests: readonly (readonly RateStep[])[],
  resultAt: (index: number) => StepResult | undefined,
): StepResult[] {
  let end = 0
  return requests.map(({ length }) => {
    end += length
    return resultAt(end - 1) ?? noCounter
  })
}
