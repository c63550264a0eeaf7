/**
 * A promise of a workflow function, as a node of the graph that `Subscribers` builds. Its edges lead to where its value can go: to
 * the promises that were `derived` from it by `then` or `Promise.all`, and to the undecided `races` that it is an entry of.
 *
 *     const approval = flow.waitForSignal('approved')         approval ──derived──> named ──races──> first
 *     const named = approval.then((by) => by.name)
 *     const first = await Promise.race([named, flow.sleep('deadline', dayMs)])
 *
 * When the sleep wins, `named` loses its edge to `first` and gets `lostAfter`. Every path from `approval` then ends in a loser.
 */
import type { CallbackKind } from '../rule-types.ts'

export class Tracked {
  state: 'pending' | 'fulfilled' | 'rejected' = 'pending'
  /** Code has awaited it directly, so its value is wanted whatever the races do. */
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

  /** Whether it or a promise derived from it has lost a race, even if it has been awaited since. */
  get hasEverLost(): boolean {
    return this.lostAfter !== undefined || this.derived.some(({ hasEverLost }) => hasEverLost)
  }

  /** Whether the function gets its value, directly or through a derived promise. */
  get isReceived(): boolean {
    return this.isAwaited || this.isUsed || this.derived.some(({ isReceived }) => isReceived)
  }

  /**
   * Whether every path from here ends at the loser of a race.
   * @param passesUnknown a callback whose effects are unknown counts as one that only converts the value.
   */
  #endsInLostRaces(passesUnknown: boolean): boolean {
    const passes = ({ callback }: Tracked): boolean =>
      callback === 'converts' || (passesUnknown && callback === 'unknown')
    if (this.isAwaited || !this.derived.every(passes)) return false
    const next = [...this.races, ...this.derived.filter((one) => !one.#isIdleCatch)]
    if (next.length === 0) return this.lostAfter !== undefined
    return next.every((one) => one.#endsInLostRaces(passesUnknown))
  }

  /** A `catch` whose result nothing uses only prevents an unhandled rejection. It does not keep a wait alive. */
  get #isIdleCatch(): boolean {
    const hasSubscriber = this.isAwaited || this.races.size + this.derived.length > 0
    return this.isCatch && !hasSubscriber && this.lostAfter === undefined
  }
}

export const isPendingLoser = (entry: Tracked): boolean =>
  entry.state === 'pending' && entry.mayBeLost
