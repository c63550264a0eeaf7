/**
 * Reports what a workflow function does with promises: `await`, `then`, `finally`, and the combinators such as `Promise.race`.
 *
 * Stored runs depend on the order of microtasks, which a subclass of `Promise` would change. So an observed promise stays native, and
 * gets a prototype that sees `then` and `await`. A race does not tell one entry about the others, so the combinators of `Promise`
 * are wrapped while a turn runs, and restored when it ends. No other code runs during a turn (see `replay/turns.ts`).
 */

export type AnyPromise = Promise<unknown>
export type Combinator = 'race' | 'any' | 'all' | 'allSettled'
type Handler = ((value: unknown) => unknown) | null | undefined

export interface PromiseObserver {
  onAwait(promise: AnyPromise): void
  /** `then`, `catch` or `finally` has made `promise` from `sources`. */
  onDerived(
    sources: readonly unknown[],
    promise: AnyPromise,
    isCatch: boolean,
    handler?: unknown,
  ): void
  /** Stands in for a combinator. It must call `run`, which is the real one, and return its result. */
  combine(name: Combinator, entries: readonly unknown[], run: () => AnyPromise): AnyPromise
}

/** The observer of the replay whose turn is running. Turns never overlap, so there is at most one. */
let current: PromiseObserver | undefined

/** Built-in methods read `constructor` and call `then`, which must not count as subscriptions. */
function untracked<Value>(action: () => Value): Value {
  const before = current
  current = undefined
  try {
    return action()
  } finally {
    current = before
  }
}

const trackedPrototype: object = Object.create(Promise.prototype, {
  // `await` reads this property, and does not call `then`.
  constructor: {
    get(this: AnyPromise) {
      current?.onAwait(this)
      return Promise
    },
  },
  // biome-ignore lint/suspicious/noThenProperty: the prototype of promises
  then: {
    writable: true,
    value(this: AnyPromise, onValue: Handler, onError: Handler) {
      const next = untracked(() => Promise.prototype.then.call(this, onValue, onError))
      current?.onDerived([this], next, typeof onValue !== 'function', onValue)
      return next
    },
  },
  finally: {
    writable: true,
    value(this: AnyPromise, onEnd: () => void) {
      const next = untracked(() => Promise.prototype.finally.call(this, onEnd))
      current?.onDerived([this], next, false, onEnd)
      return next
    },
  },
})

/** The wrapper of one combinator, and the method that it has replaced. */
interface Slot {
  original: (entries: unknown) => AnyPromise
  readonly wrapper: unknown
}

function createSlot(name: Combinator): Slot {
  const slot = { original: Promise[name] as (entries: unknown) => AnyPromise, wrapper }
  function wrapper(this: unknown, given: Iterable<unknown>): AnyPromise {
    const observer = current
    if (observer === undefined || this !== Promise) return slot.original.call(this, given)
    let entries: unknown[]
    try {
      entries = [...given]
    } catch (error) {
      return Promise.reject(error)
    }
    return untracked(() => observer.combine(name, entries, () => slot.original.call(this, entries)))
  }
  return slot
}

const slots = {
  race: createSlot('race'),
  any: createSlot('any'),
  all: createSlot('all'),
  allSettled: createSlot('allSettled'),
}

/** The combinator to install. One that other code has put in place of the wrapper stays. */
function choose<Method>(slot: Slot, installed: Method, isActive: boolean): Method {
  if (isActive === (installed === slot.wrapper)) return installed
  if (isActive) slot.original = installed as Slot['original']
  return (isActive ? slot.wrapper : slot.original) as Method
}

/** Installs the hooks for `observer` when its turn starts, and removes them when it ends. */
export function setObserver(observer: PromiseObserver, isActive: boolean): void {
  if (isActive === (current === observer)) return
  current = isActive ? observer : undefined
  if (!Object.isExtensible(Promise)) return // as with --frozen-intrinsics
  // This runs twice for each step, and a loop over the names takes several times as long.
  Promise.race = choose(slots.race, Promise.race, isActive)
  Promise.any = choose(slots.any, Promise.any, isActive)
  Promise.all = choose(slots.all, Promise.all, isActive)
  Promise.allSettled = choose(slots.allSettled, Promise.allSettled, isActive)
}

/** @returns whether uses of the promise will be reported. Those of a subclass or a frozen promise are not. */
export function observePromise(promise: AnyPromise): boolean {
  if (Object.getPrototypeOf(promise) === Promise.prototype)
    Reflect.setPrototypeOf(promise, trackedPrototype)
  return Object.getPrototypeOf(promise) === trackedPrototype
}
