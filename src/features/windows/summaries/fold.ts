/**
 * A custom summary. Its functions are the user's, so this module checks what the built-in summaries guarantee: that a state
 * survives JSON, and that reading a slice does not change it.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireObject, requireText, shownType } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import { requireSynchronous, requireSyncResult } from '../../batch/input/synchronous.ts'
import { createSummary, type Summary } from './summary.ts'

export interface FoldOptions<Value, State, Result> {
  /** Identifies the stored states, so change it when their meaning changes. Range: 1 to 100 characters. */
  readonly name: string
  /** Returns a new state without any value. A state must be plain JSON. */
  readonly empty: () => State
  /** Returns the state with one more value, and may change `state`. Values arrive in any order. */
  readonly add: (state: State, value: Value) => State
  /** Returns the state of the values of both, as when slices or sessions are combined. It may change its arguments. */
  readonly merge: (state: State, other: State) => State
  /** Returns the result of a window. */
  readonly result: (state: State) => Result
}

const foldNames = optionNames<FoldOptions<unknown, unknown, unknown>>({
  name: true,
  empty: true,
  add: true,
  merge: true,
  result: true,
})

function isJson(value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value)
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean'
  if (value === null || Array.isArray(value)) return true
  const prototype = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

/** @throws {InvalidArgumentError} a part of the state would be different after a restart. */
function copyState<State>(subject: string, state: State): State {
  if (Array.isArray(state)) return Array.from(state, (item) => copyState(subject, item)) as State
  if (!isJson(state)) {
    throw new InvalidArgumentError(
      `the state of ${subject} has ${shownType(state)}; expected plain objects, arrays, strings, finite numbers, booleans or null`,
    )
  }
  if (typeof state !== 'object' || state === null) return state
  const members = Object.entries(state).filter(([, member]) => member !== undefined)
  return Object.fromEntries(members.map(([key, one]) => [key, copyState(subject, one)])) as State
}

/**
 * Defines a custom aggregate function.
 *
 * Each value is first added to an empty state, and its event is rejected if that throws. Any other error stops the
 * aggregation at its last checkpoint until the function is corrected.
 *
 * @example
 * const spread = fold({
 *   name: 'spread',
 *   empty: (): number[] => [],
 *   add: (ends, price: number) => [Math.min(price, ...ends), Math.max(price, ...ends)],
 *   merge: (ends, other) => [Math.min(...ends, ...other), Math.max(...ends, ...other)],
 *   result: ([low = 0, high = 0]) => high - low,
 * })
 */
export function fold<Value, State, Result>(
  options: FoldOptions<Value, State, Result>,
): Summary<Value, Result> {
  requireObject('options of fold', options, ['name', 'empty', 'add', 'merge', 'result'])
  requireText('name of fold', options.name, 100)
  const subject = `the fold "${options.name}"`

  function checked<Values extends unknown[], Returned>(
    option: string,
    call: (...values: Values) => Returned,
  ): (...values: Values) => Returned {
    requireSynchronous(`${option} of ${subject}`, call)
    return (...values) => {
      try {
        return requireSyncResult('it', call(...values))
      } catch (cause) {
        throw new InvalidArgumentError(`${option} of ${subject} failed: ${errorText(cause)}`, {
          cause,
        })
      }
    }
  }
  const newState = checked('empty', options.empty)
  const add = checked('add', options.add)
  const merge = checked('merge', options.merge)
  const result = checked('result', options.result)
  const copy = (state: State): State => copyState(subject, state)
  const empty = (): State => copy(newState())
  empty()

  // A state is boxed, because the operator takes `null` and `undefined` for that of a closed session.
  const summary = createSummary<Value, [State], Result>({
    name: `fold ${options.name}`,
    input(value) {
      copy(add(empty(), value as Value))
      return value as Value
    },
    empty: () => [empty()],
    add: ([state], value) => [add(state, value)],
    merge: ([state], [other]) => [merge(state, copy(other))],
    result: ([state]) => result(copy(state)),
    save: ([state]) => [copy(state)],
  })
  requireKnownOptions('fold()', options, foldNames)
  return summary
}
