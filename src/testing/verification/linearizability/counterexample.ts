/**
 * Shrinks a violation to a readable size. The history is first truncated at the earliest time at which it is invalid. Delta
 * debugging (Zeller and Hildebrandt, 2002) then relaxes operations while it stays invalid. A relaxed read is removed, and any
 * other operation becomes open. This cannot create a false violation, because a value that is read still has its writer.
 *
 * The remaining operations have no valid order, whatever the others did.
 */
import type { History, Operation } from '../history.ts'
import { checkLinearizability } from './checker.ts'
import type { Model } from './model.ts'

export interface CounterexampleOptions {
  /** The search steps of all attempts, after which the smallest result so far is returned. Default 2e6, which takes seconds. */
  readonly stepsMax?: number
}

/**
 * Returns the ascending indexes of a small set of conflicting operations, or `[]` if no violation was found within the step
 * limit.
 */
export function counterexample<State, Input, Output>(
  history: History<Input, Output>,
  model: Model<State, Input, Output>,
  { stepsMax = 2e6 }: CounterexampleOptions = {},
): readonly number[] {
  let stepsLeft = stepsMax
  const violates = (candidate: History<Input, Output>): boolean => {
    if (stepsLeft <= 0) return false
    // Each attempt gets a tenth of the budget, because slow attempts usually end undecided.
    const options = { stepsMax: Math.min(stepsLeft, stepsMax / 10), memoryMax: 2e5 }
    const report = checkLinearizability(candidate, model, options)
    stepsLeft -= report.steps + 1
    return report.verdict === 'violation'
  }
  const truncateAt = firstViolationTime(history, violates)
  if (truncateAt === undefined) return []
  const prefix = truncate(history, truncateAt)
  const relaxOthers = (kept: ReadonlySet<number>): History<Input, Output> =>
    prefix.flatMap(({ place, operation }) => {
      if (kept.has(place)) return [operation]
      return model.reads?.(operation.input, operation.output) === true ? [] : [relax(operation)]
    })
  return deltaDebug(
    prefix.map(({ place }) => place),
    (kept) => violates(relaxOthers(new Set(kept))),
  )
}

interface IndexedOperation<Input, Output> {
  readonly place: number
  readonly operation: Operation<Input, Output>
}

/** The history as it was known at that instant: what had not returned was open. */
function truncate<Input, Output>(
  history: History<Input, Output>,
  at: number,
): IndexedOperation<Input, Output>[] {
  return history.flatMap((operation, place) => {
    if (operation.calledAt > at) return []
    if (operation.returnedAt <= at) return [{ place, operation }]
    const { output, ...rest } = operation
    return [{ place, operation: { ...rest, returnedAt: Number.POSITIVE_INFINITY } }]
  })
}

function relax<Input, Output>(operation: Operation<Input, Output>): Operation<Input, Output> {
  const { process, input, calledAt } = operation
  return { process, input, calledAt, returnedAt: Number.POSITIVE_INFINITY }
}

/** Finds the first return at which the history is invalid. It then stays invalid, so bisection works. */
function firstViolationTime<Input, Output>(
  history: History<Input, Output>,
  violates: (candidate: History<Input, Output>) => boolean,
): number | undefined {
  const times = history.map(({ returnedAt }) => returnedAt).filter(Number.isFinite)
  times.sort((a, b) => a - b)
  const violatesAt = (index: number): boolean =>
    violates(truncate(history, times[index] ?? 0).map(({ operation }) => operation))
  let low = 0
  let high = times.length - 1
  if (high < 0 || !violatesAt(high)) return undefined
  while (low < high) {
    const middle = (low + high) >> 1
    if (violatesAt(middle)) high = middle
    else low = middle + 1
  }
  return times[low]
}

/** Delta debugging: leaves out ever smaller pieces, as long as what remains is still wrong. */
function deltaDebug(
  all: readonly number[],
  violates: (kept: readonly number[]) => boolean,
): number[] {
  let kept = [...all]
  let pieces = 2
  while (kept.length > 1) {
    const size = Math.ceil(kept.length / pieces)
    let shrunk = false
    for (let at = 0; at < kept.length; at += size) {
      const without = [...kept.slice(0, at), ...kept.slice(at + size)]
      if (without.length === 0 || !violates(without)) continue
      kept = without
      pieces = Math.max(2, pieces - 1)
      shrunk = true
      break
    }
    if (shrunk) continue
    if (size === 1) break
    pieces = Math.min(kept.length, pieces * 2)
  }
  return kept
}
