/**
 * Checks a LIFO stack with distinct values without a search. In a valid order, the values' lifetimes nest like brackets, so
 * one of two cases applies. Either the stack may have been empty at some instant, and the parts before and after it are
 * checked separately. Or one value was at the bottom throughout: its put can come first and its take last. Removing such a
 * value does not change the verdict, so any will do and no backtracking is needed. If neither case applies, no order exists.
 *
 * The polynomial checkers of Gibbons and Korach (SIAM J. Comput. 1997) use the same idea. With segment trees it takes O(n log
 * n) time.
 */
import type { History, Value } from '../history.ts'
import { computeOccupancy } from './non-empty-intervals.ts'
import { createCoverTree, createMaxTree } from './range-trees.ts'
import {
  type Conflict,
  type ContainerOp,
  type Lifetime,
  type Lifetimes,
  parseLifetimes,
  toConflict,
} from './value-intervals.ts'

/**
 * Returns the indexes of conflicting operations, `[]` if the history is linearizable, or `undefined` if this method cannot
 * decide. Open takes are not matched to values. The history is valid if it is valid without them, and invalid if it fails even
 * when any remaining value may vanish after the first of them.
 */
export function findStackConflict<Input>(
  history: History<Input, Value>,
  classify: (input: Input) => ContainerOp,
): Conflict | undefined {
  const parsed = parseLifetimes(history, classify)
  if (parsed === undefined || 'conflict' in parsed) return parsed?.conflict
  const { stays, empties, openTakes } = parsed
  const strict = findConflict(parsed)
  const [first] = openTakes
  if (first === undefined || strict.length === 0) return strict
  const relaxed = stays.map((stay) =>
    stay.take >= 0 ? stay : { ...stay, takeFrom: Math.max(first.from, stay.putFrom) },
  )
  const conflict = findConflict({ stays: relaxed, empties, openTakes })
  if (conflict.length === 0) return undefined
  return [...conflict, ...openTakes.map(({ place }) => place)].sort((a, b) => a - b)
}

function findConflict({ stays, empties }: Lifetimes): Conflict {
  const { freeFrom } = computeOccupancy(stays)
  for (const empty of empties) {
    if (freeFrom(empty.from) <= empty.until) continue
    const inside = stays.filter(
      ({ putUntil, takeFrom }) => putUntil < empty.until && takeFrom > empty.from,
    )
    return toConflict(inside, [empty])
  }
  // A value whose put and take overlap can be pushed and popped in one instant, so it always fits.
  return toConflict(findUnnested(stays.filter(({ putUntil, takeFrom }) => putUntil < takeFrom)))
}

/**
 * Returns lifetimes that cannot be nested, or `[]` if all can.
 *
 * A value is certainly in the stack from the end of its put to the start of its take. Those times are the `instants`, and all
 * ranges are ranks among them. `covered` counts the values that are in the stack at each instant. A range is split at an
 * instant with none, and otherwise loses its bottom value and is examined again.
 */
function findUnnested(unsorted: readonly Lifetime[]): readonly Lifetime[] {
  const stays = unsorted.toSorted((a, b) => compare(a.putUntil, b.putUntil))
  const instants = Float64Array.from(
    new Set(stays.flatMap(({ putUntil, takeFrom }) => [putUntil, takeFrom])),
  ).sort()
  const rankOf = new Map(Array.from(instants, (time, number) => [time, number]))
  const begins = stays.map(({ putUntil }) => rankOf.get(putUntil) ?? 0)
  const ends = stays.map(({ takeFrom }) => rankOf.get(takeFrom) ?? 0)
  /** For each instant, the first lifetime that begins at it or later. */
  const firstAt = new Int32Array(instants.length + 1).fill(stays.length)
  for (let at = stays.length - 1; at >= 0; at--) firstAt[begins[at] ?? 0] = at
  for (let at = instants.length - 1; at >= 0; at--) {
    firstAt[at] = Math.min(firstAt[at] ?? 0, firstAt[at + 1] ?? 0)
  }
  const covered = createCoverTree(instants.length)
  /** `tooLate` has the values put too late to be the bottom, earliest first. `inTime` has the others, by the end of their take. */
  const tooLate = createMaxTree(stays.length)
  const inTime = createMaxTree(stays.length)
  stays.forEach(({ putFrom }, at) => {
    tooLate.set(at, -putFrom)
    covered.cover((begins[at] ?? 0) + 1, ends[at] ?? 0, 1)
  })

  /** Returns whether a bottom value was found and removed, or `undefined` if the range is empty. */
  function removeBottom(low: number, high: number): boolean | undefined {
    const from = firstAt[low] ?? 0
    const until = firstAt[high] ?? 0
    let late = tooLate.maxIndex(from, until)
    while (late >= 0 && -tooLate.valueAt(late) <= (instants[low] ?? 0)) {
      tooLate.set(late, Number.NEGATIVE_INFINITY)
      inTime.set(late, stays[late]?.takeUntil ?? 0)
      late = tooLate.maxIndex(from, until)
    }
    const bottom = inTime.maxIndex(from, until)
    if (bottom < 0) return late < 0 ? undefined : false
    if (inTime.valueAt(bottom) < (instants[high] ?? 0)) return false
    inTime.set(bottom, Number.NEGATIVE_INFINITY)
    covered.cover((begins[bottom] ?? 0) + 1, ends[bottom] ?? 0, -1)
    return true
  }

  const open: [low: number, high: number][] = [[0, instants.length - 1]]
  for (let range = open.pop(); range !== undefined; range = open.pop()) {
    const [low, high] = range
    const gap = covered.findUncovered(low + 1, high)
    if (gap >= 0) open.push([low, gap], [gap, high])
    else if (low < high) {
      const isRemoved = removeBottom(low, high)
      if (isRemoved === true) open.push(range)
      if (isRemoved === false) {
        return stays.slice(firstAt[low], firstAt[high]).filter((_, index) => {
          const at = (firstAt[low] ?? 0) + index
          return Math.max(tooLate.valueAt(at), inTime.valueAt(at)) > Number.NEGATIVE_INFINITY
        })
      }
    }
  }
  return []
}

const compare = (a: number, b: number): number => (a < b ? -1 : a > b ? 1 : 0)
