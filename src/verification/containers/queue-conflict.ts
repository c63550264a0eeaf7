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
import { occupied } from './non-empty-intervals.ts'
import {
  type Asked,
  type Conflict,
  placesOf,
  type Stay,
  type Stays,
  staysOf,
  type Visit,
} from './value-intervals.ts'

/**
 * Returns the indexes of conflicting operations, `[]` if the history is linearizable, or `undefined` if this method does not
 * apply. Takes O(n log n) time.
 */
export function queueConflict<Input>(
  history: History<Input, Value>,
  askedOf: (input: Input) => Asked,
): Conflict | undefined {
  const read = staysOf(history, askedOf)
  if (read === undefined || 'conflict' in read) return read?.conflict
  const taken = read.stays.filter(({ take }) => take >= 0)
  const left = read.stays.filter(({ take }) => take < 0).sort((a, b) => by(a.putUntil, b.putUntil))
  return (
    overtaken(taken) ?? leftBehind(taken, left, read.openTakes) ?? notEmpty(taken, left, read) ?? []
  )
}

const by = (one: number, other: number): number => (one < other ? -1 : one > other ? 1 : 0)

/** Finds a value that was put strictly before another and taken strictly after it. */
function overtaken(taken: readonly Stay[]): Conflict | undefined {
  const byEnd = taken.toSorted((a, b) => by(a.putUntil, b.putUntil))
  let next = 0
  /** Among the values put earlier, the one that was taken last. */
  let last: Stay | undefined
  for (const stay of taken.toSorted((a, b) => by(a.putFrom, b.putFrom))) {
    for (
      let one = byEnd[next];
      one !== undefined && one.putUntil < stay.putFrom;
      one = byEnd[next]
    ) {
      if (last === undefined || one.takeFrom > last.takeFrom) last = one
      next += 1
    }
    if (last !== undefined && last.takeFrom > stay.takeUntil) return placesOf([last, stay])
  }
  return undefined
}

/** Finds values that were put before a taken one, with too few open takes to have removed them. */
function leftBehind(
  taken: readonly Stay[],
  left: readonly Stay[],
  openTakes: readonly Visit[],
): Conflict | undefined {
  const later = taken.toSorted((a, b) => by(b.putFrom, a.putFrom))
  const goneBy: Stay[] = []
  let next = 0
  let soonest: Stay | undefined
  // Iterates in reverse put order, so that all later puts have already been visited.
  for (let at = left.length - 1; at >= 0; at--) {
    const putUntil = left[at]?.putUntil ?? 0
    for (let one = later[next]; one !== undefined && one.putFrom > putUntil; one = later[next]) {
      if (soonest === undefined || one.takeUntil < soonest.takeUntil) soonest = one
      next += 1
    }
    if (soonest !== undefined) goneBy[at] = soonest
  }
  for (const [at, rival] of goneBy.entries()) {
    if (rival === undefined) break
    const takes = calledBy(openTakes, rival.takeUntil)
    if (takes > at) continue
    const rivals = new Set(goneBy.slice(0, at + 1))
    return placesOf([...left.slice(0, at + 1), ...rivals], openTakes.slice(0, takes))
  }
  return undefined
}

/** Finds a take that returned nothing although the queue was never empty during it. */
function notEmpty(
  taken: readonly Stay[],
  left: readonly Stay[],
  { empties, openTakes }: Stays,
): Conflict | undefined {
  const { freeFrom } = occupied(taken)
  const putBefore = (time: number): number => countWhile(left, (stay) => stay.putUntil < time)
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
    return placesOf([...inside, ...left.slice(0, putBefore(empty.until))], [empty, ...takes])
  }
  return undefined
}

function calledBy(openTakes: readonly Visit[], time: number): number {
  return countWhile(openTakes, ({ from }) => from <= time)
}

/** Counts the leading items that match, by binary search. The matches must form a prefix. */
function countWhile<T>(list: readonly T[], is: (one: T) => boolean): number {
  let low = 0
  let high = list.length
  while (low < high) {
    const middle = (low + high) >> 1
    const one = list[middle]
    if (one !== undefined && is(one)) low = middle + 1
    else high = middle
  }
  return low
}
