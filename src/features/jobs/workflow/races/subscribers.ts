/**
 * Tracks who is waiting for the promises of one replay, so that a wait which has lost a race consumes no message.
 *
 * Stored runs depend on the order of microtasks, which a subclass of `Promise` would change. So a tracked promise stays native, and
 * gets a prototype that sees `then` and `await`. A race does not tell one entry about the others, so the combinators of `Promise`
 * are wrapped while a turn runs, and restored when it ends.
 */
import { captureFrames } from '../repair/call-stacks.ts'
import type { Call } from '../replay/call.ts'
import type { CallbackKind, RunRules } from '../rule-types.ts'

type AnyPromise = Promise<unknown>
type Handler = ((value: unknown) => unknown) | null | undefined

export class Tracked {
  state: 'pending' | 'fulfilled' | 'rejected' = 'pending'
  isAwaited = false
  /** Code has been given its value, or will be. */
  isUsed = false
  /** It had its value in the turn in which it was first seen. */
  isInstant = false
  /** It only handles the errors of its parent. */
  isCatch = false
  /** What the callback does that has derived it from its parent. */
  callback: CallbackKind = 'converts'
  /** As an entry of a race, it has resolved with `undefined`, so it has run for its effects. */
  isVoid = false
  /** How many waits had been made when it last lost a race. */
  lostAfter: number | undefined
  readonly derived: Tracked[] = []
  /** The results of the undecided races that it is in. */
  readonly races: Set<Tracked> = new Set()
  /** The same in every replay. */
  readonly index: number
  readonly turn: number
  /** Its source is unknown, as for the result of an async function. */
  readonly isOpaque: boolean
  /** It may be a constant, or derive from one. */
  mayBeConstant: boolean

  constructor(index: number, turn: number, isOpaque: boolean) {
    this.index = index
    this.turn = turn
    this.isOpaque = isOpaque
    this.mayBeConstant = isOpaque
  }

  /** Whether its value could only go to races that are decided, and no callback on the way can have an effect. */
  get isLost(): boolean {
    return this.#endsInLostRaces(false)
  }

  /** As `isLost`, unless a trial shows that a callback has an effect. */
  get mayBeLost(): boolean {
    return this.#endsInLostRaces(true)
  }

  /** Whether its value reaches a callback that changes the function's state, or is wanted beside a callback that has lost. */
  get hasListener(): boolean {
    return this.derived.some(
      (one) =>
        one.callback === 'changes' ||
        one.hasListener ||
        (one.callback === 'unknown' && one.hasEverLost && !this.mayBeLost),
    )
  }

  get hasEverLost(): boolean {
    return this.lostAfter !== undefined || this.derived.some(({ hasEverLost }) => hasEverLost)
  }

  get isReceived(): boolean {
    return this.isAwaited || this.isUsed || this.derived.some(({ isReceived }) => isReceived)
  }

  #endsInLostRaces(passesUnknown: boolean): boolean {
    const passes = ({ callback }: Tracked): boolean =>
      callback === 'converts' || (passesUnknown && callback === 'unknown')
    if (this.isAwaited || !this.derived.every(passes)) return false
    const next = [...this.races, ...this.derived.filter((one) => !one.#isIdleCatch)]
    if (next.length === 0) return this.lostAfter !== undefined
    return next.every((one) => one.#endsInLostRaces(passesUnknown))
  }

  get #isIdleCatch(): boolean {
    const hasSubscriber = this.isAwaited || this.races.size + this.derived.length > 0
    return this.isCatch && !hasSubscriber && this.lostAfter === undefined
  }
}

interface Wait {
  readonly tracked: Tracked
  readonly number: number
  /** Where the function has made it. */
  readonly place: string | undefined
  /** The function has made the same wait again. */
  isSuperseded?: boolean
  /** The lost entries that are then taken to wrap it, if nothing links it to a race. */
  wrappers?: readonly Tracked[]
}

/** A message that went to a wait which had lost a race. */
interface LateDelivery {
  readonly call: Call
  readonly turn: number
  readonly isEmpty: boolean
  /** The lost entries of races that it has settled. */
  readonly losers: Tracked[]
}

type Combinator = 'race' | 'any' | 'all' | 'allSettled'

/** Those of the replay whose turn is running. */
let current: Subscribers | undefined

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

interface Slot {
  original: (entries: unknown) => AnyPromise
  readonly wrapper: unknown
}

function createSlot(name: Combinator): Slot {
  const slot = { original: Promise[name] as (entries: unknown) => AnyPromise, wrapper }
  function wrapper(this: unknown, given: Iterable<unknown>): AnyPromise {
    const subscribers = current
    if (subscribers === undefined || this !== Promise) return slot.original.call(this, given)
    let entries: unknown[]
    try {
      entries = [...given]
    } catch (error) {
      return Promise.reject(error)
    }
    return untracked(() =>
      subscribers.combine(name, entries, () => slot.original.call(this, entries)),
    )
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

/** Marks the promises of calls other than waits. A `WeakSet` of them would slow down garbage collection. */
const otherCall = Symbol('flow call')
type Marked = AnyPromise & { [otherCall]?: true }

export class Subscribers {
  /** Entries of unknown source that have lost a race and are pending. */
  readonly opaqueLosers: Set<Tracked> = new Set()
  hasRaced = false
  onLost: ((loser: Tracked) => void) | undefined
  #tracked: WeakMap<object, Tracked> | undefined
  readonly #waits = new Map<string, Wait>()
  readonly #turn: () => number
  readonly #rules: RunRules
  readonly #lateDeliveries: LateDelivery[] = []
  /** The wait whose place the next call takes. */
  #superseded: Wait | undefined
  #count = 0

  constructor(turn: () => number, rules: RunRules) {
    this.#rules = rules
    this.#turn = turn
  }

  /** Call it when a turn starts and when it ends. */
  setActive(isActive: boolean): void {
    if (isActive === (current === this)) return
    current = isActive ? this : undefined
    if (!Object.isExtensible(Promise)) return // as with --frozen-intrinsics
    // This runs twice for each step, and a loop over the names takes several times as long.
    Promise.race = choose(slots.race, Promise.race, isActive)
    Promise.any = choose(slots.any, Promise.any, isActive)
    Promise.all = choose(slots.all, Promise.all, isActive)
    Promise.allSettled = choose(slots.allSettled, Promise.allSettled, isActive)
  }

  /** @param method of `flow`, which is running. */
  onCall({ key, plan }: Pick<Call, 'key' | 'plan'>, promise: AnyPromise, method: unknown): void {
    if (plan.inboxes === undefined) {
      ;(promise as Marked)[otherCall] = true
      return
    }
    const place = this.#rules.defersConverters ? undefined : captureFrames(method, 1)[0]?.place
    this.#waits.set(key, { tracked: this.#track(promise, false), number: this.#waits.size, place })
    const earlier = this.#superseded
    this.#superseded = undefined
    if (earlier === undefined || earlier.place === place) return
    // Other code follows the new wait, so the callback of the earlier one must still run.
    earlier.isSuperseded = false
    earlier.wrappers = []
  }

  /** Call it in the turn that gives a message to a wait which had lost a race. */
  onLateDelivery(call: Call, isEmpty: boolean): void {
    this.#lateDeliveries.push({ call, turn: this.#turn(), isEmpty, losers: [] })
  }

  /** The waits whose callbacks have turned a message into a value that nothing has taken. */
  get dropped(): Call[] {
    return this.#lateDeliveries.flatMap(({ call, isEmpty, losers }) => {
      // A callback that passes on an empty payload looks like one that returns nothing.
      const hasValue = losers.some(({ isVoid }) => isEmpty || !isVoid)
      return hasValue && !losers.some(({ isReceived }) => isReceived) ? call : []
    })
  }

  isLost({ key }: Call): boolean {
    const wait = this.#waits.get(key)
    if (wait === undefined) return false
    const { tracked, isSuperseded, wrappers = [] } = wait
    return (isSuperseded ? tracked.mayBeLost : tracked.isLost) || wrappers.some(isPendingLoser)
  }

  promiseOf({ key }: Call): Tracked | undefined {
    return this.#waits.get(key)?.tracked
  }

  /** Whether the function has taken the result of this wait. */
  isReceived({ key }: Call): boolean {
    return this.#waits.get(key)?.tracked.isReceived !== false
  }

  /** The losers that may wrap this wait, because they were raced while it was pending. */
  possibleWrappers({ key }: Call): Tracked[] {
    const number = this.#waits.get(key)?.number ?? Infinity
    return [...this.opaqueLosers].filter((one) => (one.lostAfter ?? 0) > number && one.mayBeLost)
  }

  /** Lets a new wait of the same name take the place of this pending one. @returns `false` if it has lost no race. */
  supersede(call: Call): boolean {
    const wait = this.#waits.get(call.key)
    if (wait === undefined) return false
    wait.isSuperseded = true
    this.#superseded = wait
    if (!wait.tracked.mayBeLost) wait.wrappers = this.possibleWrappers(call)
    return this.isLost(call)
  }

  onAwait(promise: AnyPromise): void {
    const tracked = this.#tracked?.get(promise)
    if (tracked !== undefined) tracked.isAwaited = true
  }

  onDerived(
    sources: readonly unknown[],
    promise: AnyPromise,
    isCatch: boolean,
    handler?: unknown,
  ): void {
    const callback =
      typeof handler === 'function' ? this.#rules.classifyCallback(handler) : 'converts'
    const isOpaque = callback !== 'converts' || sources.some((source) => this.#isOpaque(source))
    const mayBeConstant =
      callback === 'calls' ||
      callback === 'changes' ||
      sources.some((source) => this.#mayBeConstant(source))
    for (const source of sources) {
      const parent = this.#tracked?.get(source as object)
      if (parent === undefined) continue
      const child = this.#track(promise, isOpaque)
      child.isCatch = isCatch
      child.callback = callback
      child.mayBeConstant = mayBeConstant
      parent.isUsed ||= !isCatch
      parent.derived.push(child)
    }
  }

  combine(name: Combinator, entries: readonly unknown[], run: () => AnyPromise): AnyPromise {
    if (name === 'race' || name === 'any') return this.#race(entries, name === 'race', run)
    const result = run()
    // An async function's promise may lose a race later, while this still needs it.
    for (const entry of entries)
      if (entry instanceof Promise && this.#isOpaque(entry)) this.#track(entry, true)
    this.onDerived(entries, result, false)
    return result
  }

  #race(entries: readonly unknown[], endsAtError: boolean, run: () => AnyPromise): AnyPromise {
    this.hasRaced = true
    // Subscribing to a foreign thenable a second time could start its work again.
    const promises = entries
      .filter((entry) => entry instanceof Promise || !('then' in Object(entry)))
      .map((entry) => (entry instanceof Promise ? entry : Promise.resolve(entry)))
    const members = promises.map((promise) => this.#track(promise, this.#isOpaque(promise)))
    const onSettled = (member: Tracked, state: Tracked['state']): void => {
      member.isInstant ||= member.mayBeConstant && member.turn === this.#turn()
      member.state = state
      const late = this.#lateDeliveries.at(-1)
      const wasLoser = this.opaqueLosers.delete(member)
      if (wasLoser && late?.turn === this.#turn()) late.losers.push(member)
      if (member.races.has(race) && (endsAtError || state === 'fulfilled'))
        this.#decide(race, members, member)
    }
    for (const [index, member] of members.entries()) {
      promises[index]?.then(
        (value) => {
          member.isVoid = value === undefined
          onSettled(member, 'fulfilled')
        },
        () => onSettled(member, 'rejected'),
      )
    }
    const result = run()
    const race = this.#track(
      result,
      members.some(({ isOpaque }) => isOpaque),
    )
    race.mayBeConstant = members.some(({ mayBeConstant }) => mayBeConstant)
    for (const member of members) member.races.add(race)
    return result
  }

  #decide(race: Tracked, members: readonly Tracked[], winner: Tracked): void {
    winner.isUsed = true
    for (const member of members) {
      member.races.delete(race)
      if (member.state !== 'pending') continue
      this.onLost?.(member)
      // A race with a constant polls its other entries, which would never get a message if they counted as lost.
      member.lostAfter = winner.isInstant ? undefined : this.#waits.size
      if (member.isOpaque && !winner.isInstant) this.opaqueLosers.add(member)
    }
  }

  #isOpaque(promise: unknown): boolean {
    const known = this.#tracked?.get(promise as object)
    return known?.isOpaque ?? !(otherCall in Object(promise))
  }

  #mayBeConstant(promise: unknown): boolean {
    return this.#tracked?.get(promise as object)?.mayBeConstant ?? this.#isOpaque(promise)
  }

  #track(promise: AnyPromise, isOpaque: boolean): Tracked {
    const known = this.#tracked?.get(promise)
    if (known !== undefined) return known
    const tracked = new Tracked(this.#count++, this.#turn(), isOpaque)
    this.#tracked ??= new WeakMap()
    this.#tracked.set(promise, tracked)
    if (Object.getPrototypeOf(promise) === Promise.prototype)
      Reflect.setPrototypeOf(promise, trackedPrototype)
    // Without the prototype, a later `await` would go unseen.
    tracked.isAwaited = Object.getPrototypeOf(promise) !== trackedPrototype
    return tracked
  }
}

export const isPendingLoser = (entry: Tracked): boolean =>
  entry.state === 'pending' && entry.mayBeLost
