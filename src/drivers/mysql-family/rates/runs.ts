/**
 * Equal requests of a batch form a run, which the server decides at once. So a hot key costs one write for each batch.
 */
import type { RateAsk } from '../../../core/ports/rate-store.ts'
import type { RateTakeResult } from '../../shared/rates/rate-store.ts'
import { capacityOf } from '../../shared/rates/remaining.ts'

export interface Run {
  readonly index: number
  readonly limits: readonly RateAsk[]
  times: number
  /** It has one limit, whose key no other run has. */
  isAlone: boolean
}

/** Where a request is: `rank` requests of its run go before it. */
export interface Place {
  readonly run: Run
  readonly rank: number
}

/** How many requests of a run are allowed, and the state of each limit before the first. */
export type RunAnswer = readonly [
  allowed: number,
  ...states: (readonly [used: number, previous: number, blockedMs: number])[],
]

const isSameLimit = (one: RateAsk, other: RateAsk | undefined): boolean =>
  one.key === other?.key &&
  one.algorithm === other.algorithm &&
  one.count === other.count &&
  one.everyMs === other.everyMs &&
  one.cost === other.cost &&
  capacityOf(one) === capacityOf(other)

/** A request joins a run only if no later run has one of its keys, so the requests of each key stay in order. */
export function toRuns(requests: readonly (readonly RateAsk[])[]): {
  runs: readonly Run[]
  places: readonly Place[]
} {
  const runs: Run[] = []
  const lastRuns = new Map<string, Run>()

  function findRun(limits: readonly RateAsk[]): Run | undefined {
    const run = lastRuns.get(limits[0]?.key ?? '')
    if (run?.limits.length !== limits.length) return undefined
    const isLastAndEqual = limits.every(
      (limit, index) => lastRuns.get(limit.key) === run && isSameLimit(limit, run.limits[index]),
    )
    return isLastAndEqual ? run : undefined
  }

  function startRun(limits: readonly RateAsk[]): Run {
    const run = { index: runs.length, limits, times: 0, isAlone: limits.length === 1 }
    for (const { key } of limits) {
      const earlier = lastRuns.get(key)
      if (earlier !== undefined) {
        earlier.isAlone = false
        run.isAlone = false
      }
      lastRuns.set(key, run)
    }
    runs.push(run)
    return run
  }

  const places = requests.map((limits) => {
    const run = findRun(limits) ?? startRun(limits)
    run.times += 1
    return { run, rank: run.times - 1 }
  })
  return { runs, places }
}

export function resultAt(
  { run, rank }: Place,
  answers: readonly RunAnswer[],
  nowMs: number,
): RateTakeResult {
  const [allowedCount, ...before] = answers[run.index] as RunAnswer
  const consumed = Math.min(rank + 1, allowedCount)
  const states = before.map(([used, previous, blockedMs], index) => {
    const { algorithm, cost, everyMs } = run.limits[index] as RateAsk
    const usedByOne = algorithm === 'bucket' ? cost * everyMs : cost
    return { nowMs, used: used + consumed * usedByOne, previous, blockedMs: blockedMs || undefined }
  })
  return { allowed: rank < allowedCount, states }
}
