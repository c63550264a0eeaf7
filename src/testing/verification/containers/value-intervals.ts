/**
 * The lifetime (or stay) of each value in a queue or stack, from its put to its take. If all values are distinct, every
 * violation shows in these intervals, so no search is needed. This file extracts them, and `queue-conflict.ts` and
 * `stack-conflict.ts` check them.
 *
 * The intervals are narrowed by the fact that a value is put before it is taken.
 */
import type { History, Operation, Value } from '../history.ts'

/** The history indexes of a value's put and take, and the interval in which each took effect. */
export interface Lifetime {
  readonly put: number
  /** -1 if no completed take returned the value. Both take times are then Infinity. */
  readonly take: number
  readonly putFrom: number
  readonly putUntil: number
  readonly takeFrom: number
  readonly takeUntil: number
}

/** A take that returned nothing, or an open take, which may have removed any value and never ends. */
export interface TakeInterval {
  readonly place: number
  readonly from: number
  readonly until: number
}

export interface Lifetimes {
  readonly stays: readonly Lifetime[]
  readonly empties: readonly TakeInterval[]
  /** In the order of their calls. */
  readonly openTakes: readonly TakeInterval[]
}

export type ContainerOp = { readonly put: Value } | 'take'

/** The history indexes of operations that contradict each other. */
export type Conflict = readonly number[]

/**
 * Returns the lifetimes, or a conflict if a value was taken twice, before its put, or without one. Returns `undefined` if this
 * method does not apply, as when a value is put twice or an output is missing.
 */
export function parseLifetimes<Input>(
  history: History<Input, Value>,
  classify: (input: Input) => ContainerOp,
): Lifetimes | { readonly conflict: Conflict } | undefined {
  const puts = new Map<Value, number>()
  const takes = new Map<Value, number[]>()
  const empties: TakeInterval[] = []
  const openTakes: TakeInterval[] = []
  for (const [place, operation] of history.entries()) {
    if (!(operation.calledAt <= operation.returnedAt)) return undefined
    const op = classify(operation.input)
    if (op === 'take') {
      const { output, calledAt: from, returnedAt: until } = operation
      if (isOpen(operation) !== (output === undefined)) return undefined
      if (output === undefined) openTakes.push({ place, from, until })
      else if (output === null) empties.push({ place, from, until })
      else recordTake(takes, output, place)
    } else {
      if (op.put === null || Object.is(op.put, -0) || puts.has(op.put)) return undefined
      puts.set(op.put, place)
    }
  }
  const stays: Lifetime[] = []
  for (const [value, [first = -1, second]] of takes) {
    const put = puts.get(value)
    if (Object.is(value, -0)) return undefined
    if (put === undefined) return { conflict: [first] }
    if (second !== undefined) return { conflict: [put, first, second] }
    const stay = takenLifetime(history, put, first)
    if (stay === undefined) return { conflict: [put, first] }
    stays.push(stay)
    puts.delete(value)
  }
  for (const put of puts.values()) {
    const operation = history[put]
    // An open put whose value was never taken may not have happened.
    if (operation !== undefined && !isOpen(operation)) stays.push(untakenLifetime(operation, put))
  }
  return { stays, empties, openTakes: openTakes.sort((a, b) => (a.from < b.from ? -1 : 1)) }
}

/** Keeps at most two takes per value, which is enough to show a violation and bounds memory. */
function recordTake(takes: Map<Value, number[]>, value: Value, place: number): void {
  const places = takes.get(value)
  if (places === undefined) takes.set(value, [place])
  else if (places.length < 2) places.push(place)
}

function isOpen({ returnedAt }: Operation): boolean {
  return returnedAt === Number.POSITIVE_INFINITY
}

function takenLifetime(history: History, put: number, take: number): Lifetime | undefined {
  const putOp = history[put]
  const takeOp = history[take]
  if (putOp === undefined || takeOp === undefined || takeOp.returnedAt < putOp.calledAt)
    return undefined
  return {
    put,
    take,
    putFrom: putOp.calledAt,
    putUntil: Math.min(putOp.returnedAt, takeOp.returnedAt),
    takeFrom: Math.max(takeOp.calledAt, putOp.calledAt),
    takeUntil: takeOp.returnedAt,
  }
}

function untakenLifetime({ calledAt, returnedAt }: Operation, put: number): Lifetime {
  const never = Number.POSITIVE_INFINITY
  return {
    put,
    take: -1,
    putFrom: calledAt,
    putUntil: returnedAt,
    takeFrom: never,
    takeUntil: never,
  }
}

/** Returns the sorted history indexes of the operations behind these lifetimes and takes. */
export function toConflict(
  stays: readonly Lifetime[],
  takes: readonly TakeInterval[] = [],
): Conflict {
  return [...stays.flatMap(({ put, take }) => [put, take]), ...takes.map(({ place }) => place)]
    .filter((place) => place >= 0)
    .sort((a, b) => a - b)
}
