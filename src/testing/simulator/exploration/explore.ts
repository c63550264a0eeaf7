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
import { errorText } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { createStateSet } from './state-set.ts'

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
  progress?(progress: ExplorationProgress): 'stop' | undefined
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
  const statesMax = checkRange('statesMax', exploration.statesMax ?? 1_000_000, 1, 100_000_000)
  const depthMax = checkRange('depthMax', exploration.depthMax ?? 1_000_000, 0, 1_000_000)
  const visited = createStateSet()
  const names = new Map<string, number>()
  let transitions = 0
  let depth = 0
  let complete = true

  function report(violation?: Violation<State>): ExplorationReport<State> {
    const isComplete = complete && violation === undefined
    const totals = { states: visited.size, transitions, depth, complete: isComplete }
    return violation === undefined ? totals : { ...totals, violation }
  }

  function toViolation(message: string, state: State, at: number, last?: string): Violation<State> {
    const actionNames = [...names.keys()]
    const path = visited.path(at).map((name) => actionNames[name] ?? '')
    return { message, path: last === undefined ? path : [...path, last], state }
  }

  function internAction(name: string): number {
    const number = names.get(name) ?? names.size
    if (number === names.size) names.set(name, number)
    return number
  }

  const holds = exploration.invariant(exploration.initial)
  visited.add(exploration.key(exploration.initial), -1, 0)
  if (holds !== true) return report(toViolation(holds, exploration.initial, 0))

  // The states at the current depth. Their indexes in `visited` are consecutive from `first`.
  let layer: State[] = [exploration.initial]
  let first = 0
  for (; layer.length > 0; depth++) {
    const nextLayer: State[] = []
    const nextFirst = visited.size
    for (const [offset, state] of layer.entries()) {
      const at = first + offset
      let actionCount = 0
      for (const { name, next } of exploration.actions(state)) {
        actionCount++
        if (depth === depthMax) continue
        transitions++
        const result = attempt(next)
        if ('thrown' in result) return report(toViolation(result.thrown, state, at, name))
        if (result.after === state) continue
        const step = exploration.transition?.(state, result.after, name) ?? true
        if (step !== true) return report(toViolation(step, result.after, at, name))
        if (!visited.add(exploration.key(result.after), at, internAction(name))) continue
        nextLayer.push(result.after)
        const verdict = exploration.invariant(result.after)
        if (verdict !== true) return report(toViolation(verdict, result.after, visited.size - 1))
        if (visited.size % progressEvery !== 0) continue
        const decision = exploration.progress?.({ states: visited.size, transitions, depth })
        complete = decision !== 'stop'
        if (!complete) return report()
      }
      if (actionCount > 0 && depth === depthMax) complete = false
      if (actionCount === 0 && exploration.mayEnd?.(state) === false) {
        return report(toViolation('nothing more can happen, and this is no end', state, at))
      }
      // The limit is checked between states, so that a state is never partly expanded.
      if (visited.size >= statesMax) {
        complete = false
        return report()
      }
    }
    if (nextLayer.length === 0) break
    layer = nextLayer
    first = nextFirst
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

function checkRange(name: string, value: number, min: number, max: number): number {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return value
  throw new InvalidArgumentError(
    `${name} is ${String(value)}; expected a whole number from ${min} to ${max}`,
  )
}
