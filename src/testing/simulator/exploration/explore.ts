/**
 * A small model checker for pure code. The simulator samples executions, whereas this tries every action from every reachable
 * state, until it finds no new state or reaches a limit. The model must be small (three members, two ballots, one lost
 * message), but the result holds for every order of events.
 *
 * The search is breadth first, so the path to a violation is a shortest one. States are identified by a 64-bit hash of their
 * key. Among n states, the probability of missing one through a collision is below n² / 2^65, or 3 in 10^8 for a million
 * states.
 *
 * Liveness is not checked. `mayEnd` detects deadlocks, but not infinite cycles.
 */
import { errorText } from '../../../errors/describe-error.ts'
import { InvalidArgumentError } from '../../../errors.ts'
import { stateSet } from './explore-set.ts'

export interface Exploration<State> {
  readonly initial: State
  /** The actions enabled in this state. `next` must return a new state, never mutate this one. */
  actions(state: State): Iterable<Action<State>>
  /** Must return `true` in every state. A string describes a violation. */
  invariant(state: State): true | string
  /** Must return `true` for every step. Use it to check, for example, that a value never decreases. */
  transition?(before: State, after: State, name: string): true | string
  /**
   * Identifies a state: states with the same key must behave alike. Omit whatever has no later effect, and use `leastKey` for
   * states that differ only in names.
   */
  key(state: State): string
  /** If set, a state without actions is a violation unless this returns true. */
  mayEnd?(state: State): boolean
  /** Stops with an incomplete result after this many states: 1 to 100_000_000. Default 1_000_000. */
  readonly statesMax?: number
  /** The longest path to explore, in actions: 0 to 1_000_000. Default 1_000_000. */
  readonly depthMax?: number
  /** Called after every 10_000 states. Return `'stop'` to end with an incomplete result. */
  progress?(far: ExplorationProgress): 'stop' | undefined
}

export interface Action<State> {
  /** Describes the action in the path to a violation. */
  readonly name: string
  /**
   * Returns the next state, or the same object if nothing changed. An exception is a violation, so assertions in the code
   * under test are checked too.
   */
  next(): State
}

export interface ExplorationProgress {
  /** Different states seen. */
  readonly states: number
  /** Actions tried. */
  readonly transitions: number
  /** The distance of the current states from the initial state, in actions. */
  readonly depth: number
}

export interface ExplorationReport<State> {
  readonly states: number
  readonly transitions: number
  /** The longest of the shortest paths to a state. */
  readonly depth: number
  /** Whether all reachable states were visited, without hitting a limit or a violation. */
  readonly complete: boolean
  readonly violation?: Violation<State>
}

export interface Violation<State> {
  readonly message: string
  /** A shortest sequence of actions from the initial state to the violation. */
  readonly path: readonly string[]
  /** The state that breaks the rule, or in which the action threw. */
  readonly state: State
}

const progressEvery = 10_000

/**
 * Visits every reachable state, breadth first, and reports the first violation.
 * @throws {InvalidArgumentError} a bound is out of range.
 */
export function explore<State>(exploration: Exploration<State>): ExplorationReport<State> {
  const statesMax = bound('statesMax', exploration.statesMax ?? 1_000_000, 1, 100_000_000)
  const depthMax = bound('depthMax', exploration.depthMax ?? 1_000_000, 0, 1_000_000)
  const known = stateSet()
  const names = new Map<string, number>()
  let transitions = 0
  let depth = 0
  let complete = true

  function report(violation?: Violation<State>): ExplorationReport<State> {
    const whole = complete && violation === undefined
    const seen = { states: known.size, transitions, depth, complete: whole }
    return violation === undefined ? seen : { ...seen, violation }
  }

  function violated(message: string, state: State, at: number, last?: string): Violation<State> {
    const words = [...names.keys()]
    const path = known.path(at).map((name) => words[name] ?? '')
    return { message, path: last === undefined ? path : [...path, last], state }
  }

  function numberOf(name: string): number {
    const number = names.get(name) ?? names.size
    if (number === names.size) names.set(name, number)
    return number
  }

  const holds = exploration.invariant(exploration.initial)
  known.add(exploration.key(exploration.initial), -1, 0)
  if (holds !== true) return report(violated(holds, exploration.initial, 0))

  // The states at the current depth. Their indexes in `visited` are consecutive from `first`.
  let layer: State[] = [exploration.initial]
  let first = 0
  for (; layer.length > 0; depth++) {
    const further: State[] = []
    const firstFurther = known.size
    for (const [offset, state] of layer.entries()) {
      const at = first + offset
      let ways = 0
      for (const { name, next } of exploration.actions(state)) {
        ways++
        if (depth === depthMax) continue
        transitions++
        const taken = attempt(next)
        if ('thrown' in taken) return report(violated(taken.thrown, state, at, name))
        if (taken.after === state) continue
        const step = exploration.transition?.(state, taken.after, name) ?? true
        if (step !== true) return report(violated(step, taken.after, at, name))
        if (!known.add(exploration.key(taken.after), at, numberOf(name))) continue
        further.push(taken.after)
        const sound = exploration.invariant(taken.after)
        if (sound !== true) return report(violated(sound, taken.after, known.size - 1))
        if (known.size % progressEvery !== 0) continue
        const answer = exploration.progress?.({ states: known.size, transitions, depth })
        complete = answer !== 'stop'
        if (!complete) return report()
      }
      if (ways > 0 && depth === depthMax) complete = false
      if (ways === 0 && exploration.mayEnd?.(state) === false) {
        return report(violated('nothing more can happen, and this is no end', state, at))
      }
      // The limit is checked between states, so that a state is never partly expanded.
      if (known.size >= statesMax) {
        complete = false
        return report()
      }
    }
    if (further.length === 0) break
    layer = further
    first = firstFurther
  }
  return report()
}

function attempt<State>(
  next: () => State,
): { readonly after: State } | { readonly thrown: string } {
  try {
    return { after: next() }
  } catch (error) {
    return { thrown: errorText(error) }
  }
}

function bound(name: string, value: number, min: number, max: number): number {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return value
  throw new InvalidArgumentError(
    `${name} is ${String(value)}; expected a whole number from ${min} to ${max}`,
  )
}
