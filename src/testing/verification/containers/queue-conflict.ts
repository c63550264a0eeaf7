/**
 * Checks a FIFO queue without a search (Henzinger, Sezgin and Vafeiadis, CONCUR 2013). A history with distinct values is
 * invalid if and only if one of these holds:
 * - A value is taken twice, or was never put.
 * - A value put strictly before another is taken strictly after it, or not at all.
 * - A take returns nothing although the queue cannot have been empty during it.
 *
 * Open takes are matched to the values that no completed take returned. An open take can remove any value after its call, so
 * only counts matter: if n values must be gone by some time, n open takes must have been called by then. These constraints are
 * nested, because values that must go earlier were put earlier, so checking the count at each one is enough.
 */
import type { History, Value } from '../history.ts'
import { computeOccupancy } from './non-empty-intervals.ts'
import {
  type Conflict,
  type ContainerOp,
  type Lifetime,
  type Lifetimes,
  parseLifetimes,
  type TakeInterval,
  toConflict,
} from './value-intervals.ts'

/**
 * Returns the indexes of conflicting operations, `[]` if the history is linearizable, or `undefined` if this method does not
 * apply. Takes O(n log n) time.
 */
export function findQueueConflict<Input>(
  history: History<Input, Value>,
  classify: (input: Input) => ContainerOp,
): Conflict | undefined {
  const parsed = parseLifetimes(history, classify)
  if (parsed === undefined || 'conflict' in parsed) return parsed?.conflict
  const taken = parsed.stays.filter(({ take }) => take >= 0)
  const untaken = parsed.stays
    .filter(({ take }) => take < 0)
    .sort((a, b) => compare(a.putUntil, b.putUntil))
  return (
    findReordered(taken) ??
    findSkipped(taken, untaken, parsed.openTakes) ??
    findFalseEmpty(taken, untaken, parsed) ??
    []
  )
}

const compare = (a: number, b: number): number => (a < b ? -1 : a > b ? 1 : 0)

/** Finds a value that was put strictly before another and taken strictly after it. */
function findReordered(taken: readonly Lifetime[]): Conflict | undefined {
  const byEnd = taken.toSorted((a, b) => compare(a.putUntil, b.putUntil))
  let next = 0
  /** Among the values put earlier, the one that was taken last. */
  let last: Lifetime | undefined
  for (const stay of taken.toSorted((a, b) => compare(a.putFrom, b.putFrom))) {
    for (
      let item = byEnd[next];
      item !== undefined && item.putUntil < stay.putFrom;
      item = byEnd[next]
    ) {
      if (last === undefined || item.takeFrom > last.takeFrom) last = item
      next += 1
    }
    if (last !== undefined && last.takeFrom > stay.takeUntil) return toConflict([last, stay])
  }
  return undefined
}

/** Finds values that were put before a taken one, with too few open takes to have removed them. */
function findSkipped(
  taken: readonly Lifetime[],
  untaken: readonly Lifetime[],
  openTakes: readonly TakeInterval[],
): Conflict | undefined {
  const later = taken.toSorted((a, b) => compare(b.putFrom, a.putFrom))
  /** For each untaken value, the value that was put after it and taken soonest. It must have been removed by then. */
  const goneBy: Lifetime[] = []
  let next = 0
  let soonest: Lifetime | undefined
  // Iterates in reverse put order, so that all later puts have already been visited.
  for (let at = untaken.length - 1; at >= 0; at--) {
    const putUntil = untaken[at]?.putUntil ?? 0
    for (
      let item = later[next];
      item !== undefined && item.putFrom > putUntil;
      item = later[next]
    ) {
      if (soonest === undefined || item.takeUntil < soonest.takeUntil) soonest = item
      next += 1
    }
    if (soonest !== undefined) goneBy[at] = soonest
  }
  for (const [at, rival] of goneBy.entries()) {
    if (rival === undefined) break
    const takes = calledBy(openTakes, rival.takeUntil)
    if (takes > at) continue
    const rivals = new Set(goneBy.slice(0, at + 1))
    return toConflict([...untaken.slice(0, at + 1), ...rivals], openTakes.slice(0, takes))
  }
  return undefined
}

/** Finds a take that returned nothing although the queue was never empty during it. */
function findFalseEmpty(
  taken: readonly Lifetime[],
  untaken: readonly Lifetime[],
  { empties, openTakes }: Lifetimes,
): Conflict | undefined {
  // `freeFrom` gives the first time from its argument on at which no taken value must be in the queue. That time `fits` if
  // enough open takes have been called to remove the untaken values too.
  const { freeFrom } = computeOccupancy(taken)
  const putBefore = (time: number): number => countWhile(untaken, (stay) => stay.putUntil < time)
  const fits = (time: number): boolean => putBefore(time) <= calledBy(openTakes, time)
  const after = (take: number): number => freeFrom(openTakes[take]?.from ?? Infinity)
  /** For each open take, the first one at or after it by whose call the queue can be empty. */
  const enough = new Int32Array(openTakes.length + 1).fill(openTakes.length)
  for (let take = openTakes.length - 1; take >= 0; take--) {
    enough[take] = fits(after(take)) ? take : (enough[take + 1] ?? 0)
  }
  for (const empty of empties) {
    let time = freeFrom(empty.from)
    // A later time can fit only after another open take has been called.
    if (!fits(time)) time = after(enough[calledBy(openTakes, time)] ?? 0)
    if (time <= empty.until) continue
    const inside = taken.filter((stay) => stay.putUntil < empty.until && stay.takeFrom > empty.from)
    const takes = openTakes.slice(0, calledBy(openTakes, empty.until))
    return toConflict([...inside, ...untaken.slice(0, putBefore(empty.until))], [empty, ...takes])
  }
  return undefined
}

function calledBy(openTakes: readonly TakeInterval[], time: number): number {
  return countWhile(openTakes, ({ from }) => from <= time)
}

/** Counts the leading items that match, by binary search. The matches must form a prefix. */
function countWhile<T>(list: readonly T[], predicate: (item: T) => boolean): number {
  let low = 0
  let high = list.length
  while (low < high) {
    const middle = (low + high) >> 1
    const item = list[middle]
    if (item !== undefined && predicate(item)) low = middle + 1
    else high = middle
  }
  return low
}
