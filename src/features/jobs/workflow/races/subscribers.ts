/**
 * Tracks who is waiting for the promises of one replay, so that a wait which has lost a race consumes no message.
 *
 *     for (;;) {
 *       const signal = flow.waitForSignal('paid')
 *       if (await Promise.race([signal, flow.sleep('remind', dayMs)])) break
 *     }
 *
 * After the sleep has won, the first wait is still pending. If it consumed the next signal, nothing would receive that signal.
 * `promise-hooks.ts` reports each use of a promise, and this class records the uses as a graph of `Tracked` nodes. It answers
 * `isLost` from that graph. These terms recur:
 * - A *loser* is an entry of a race that was still pending when the race was decided.
 * - An *opaque* promise has an unknown source, such as an async function. The graph cannot show which waits are behind it, so
 *   `lost-waits.ts` finds that out with a trial replay. The opaque loser behind which a wait stands is that wait's *wrapper*.
 * - A wait is *superseded* when the function makes a wait of the same name while it is pending, as in the loop above.
 */
import { captureFrames } from '../repair/call-stacks.ts'
import type { Call } from '../replay/call.ts'
import type { RunRules } from '../rule-types.ts'
import {
  type AnyPromise,
  type Combinator,
  observePromise,
  type PromiseObserver,
  setObserver,
} from './promise-hooks.ts'
import { isPendingLoser, Tracked } from './tracked.ts'

interface Wait {
  readonly tracked: Tracked
  /** How many waits were made before it. Compared with `lostAfter`, it shows whether the wait is older than a race's end. */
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

/** Marks the promises of calls other than waits. A `WeakSet` of them would slow down garbage collection. */
const otherCall = Symbol('flow call')
type Marked = AnyPromise & { [otherCall]?: true }

export class Subscribers implements PromiseObserver {
  /** Entries of unknown source that have lost a race and are pending. */
  readonly opaqueLosers: Set<Tracked> = new Set()
  /** Until the first race nothing can be lost, and callers skip their checks. */
  hasRaced = false
  onLost: ((loser: Tracked) => void) | undefined
  #tracked: WeakMap<object, Tracked> | undefined
  /** By the key of the call. */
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
    setObserver(this, isActive)
  }

  /**
   * Called for each flow call. Only waits for messages are tracked from the start. Other calls are just marked as not opaque.
   * @param method of `flow`, which is running.
   */
  onCall({ key, plan }: Pick<Call, 'key' | 'plan'>, promise: AnyPromise, method: unknown): void {
    if (plan.inboxes === undefined) {
      ;(promise as Marked)[otherCall] = true
      return
    }
    // Under the rules of 0.6 and earlier all waits have the same place, so a repeated wait always supersedes the earlier one.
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

  /** Whether the wait must leave its messages alone. */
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

  /** Adds an edge from each tracked source. What is derived from an opaque promise, or by an unknown callback, is opaque too. */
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

  /**
   * Adds an edge from each entry to the result, and watches the entries to learn which one wins. The watchers subscribe before the
   * real combinator does, so the race is decided here before the function continues.
   * @param endsAtError `true` for `race`. With `any`, only a fulfilled entry wins.
   */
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
      // A loser that settles in the turn of a late delivery has got its value from that message.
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

  /** Removes the edges of a race that has ended, and marks its pending entries as losers. */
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
    // A later `await` of a promise that cannot be observed would go unseen, so it counts as awaited from the start.
    tracked.isAwaited = !observePromise(promise)
    return tracked
  }
}
