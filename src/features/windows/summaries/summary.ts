/**
 * A summary (aggregate function) folds the values of a window into a state of bounded size. States can be merged,
 * as when two sessions become one, and stored as JSON.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireDataNumber, requireLength, shownValue } from '../../../core/options/arguments.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { jsonForOthers } from '../../../core/values/json/encode.ts'

export interface Summary<Value, Result> {
  /** The result of a window with these values. */
  readonly summary: (values: readonly Value[]) => Result
}

/**
 * `add` and `merge` may change the state that they are given first. `merge` neither changes nor keeps the other one. No
 * state is `null` or `undefined`.
 */
export interface Accumulator<Input = unknown, State = unknown, Result = unknown> {
  /** Stored, so that no other summary reads its states. */
  readonly name: string
  /** Called once for each event. @throws {InvalidArgumentError} */
  input(value: unknown): Input
  empty(): State
  add(state: State, input: Input): State
  merge(state: State, other: State): State
  result(state: State): Result
  /** For states that are not JSON themselves. */
  save?(state: State): unknown
  load?(saved: unknown): State
}

const accumulators = processWide('summary.accumulators', () => new WeakMap<object, Accumulator>())

export function createSummary<Input, State, Result>(
  accumulator: Accumulator<Input, State, Result>,
): Summary<unknown, Result> {
  const { input, empty, add, result } = accumulator
  const summary: Summary<unknown, Result> = {
    summary: (values) =>
      result(values.reduce<State>((state, value) => add(state, input(value)), empty())),
  }
  accumulators.set(summary, accumulator)
  return summary
}

/** Its state is the list of the parts' states in the order of their names, so the order in the program does not matter. */
function combine(unsorted: readonly (readonly [string, Accumulator])[]): Accumulator {
  const parts = unsorted.toSorted(([one], [other]) => (one < other ? -1 : 1))
  const each = (call: (part: Accumulator, index: number) => unknown): unknown[] =>
    parts.map(([, part], index) => call(part, index))
  const combined: Accumulator<unknown[], unknown[], unknown> = {
    name: `{ ${parts.map(([name, part]) => `${name}: ${part.name}`).join(', ')} }`,
    input: (value) => each((part) => part.input(value)),
    empty: () => each((part) => part.empty()),
    add: (states, inputs) => each((part, index) => part.add(states[index], inputs[index])),
    merge: (states, others) => each((part, index) => part.merge(states[index], others[index])),
    result: (states) =>
      Object.fromEntries(
        unsorted.map((part) => [part[0], part[1].result(states[parts.indexOf(part)])]),
      ),
    save: (states) => each((part, index) => part.save?.(states[index]) ?? states[index]),
    load: (saved) =>
      (saved as unknown[]).map((state, index) => parts[index]?.[1].load?.(state) ?? state),
  }
  return combined
}

function requireAccumulator(subject: string, summary: unknown): Accumulator {
  const accumulator = accumulators.get(summary as object)
  if (accumulator !== undefined) return accumulator
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(summary)}; expected sum(), count(), average(), min(), max(), top(), distinct(), quantiles() or fold()`,
  )
}

/** @param summary one summary, or an object of them. @throws {InvalidArgumentError} */
export function getAccumulator(subject: string, summary: object): Accumulator {
  const isSeveral =
    typeof summary === 'object' && !Array.isArray(summary) && !accumulators.has(summary)
  const parts = isSeveral ? Object.entries(summary ?? {}) : []
  if (parts.length === 0) return requireAccumulator(subject, summary)
  return combine(
    parts.map(([name, part]) => [name, requireAccumulator(`${name} in ${subject}`, part)]),
  )
}

/** The bound keeps every sum finite: JSON has no infinity. */
export function numberInput(value: unknown): number {
  requireDataNumber('value', value, 1e290)
  return value as number
}

/** Values are equal if their JSON is. */
export function jsonInput(value: unknown, lengthMax: number): string {
  const text = jsonForOthers('value', value) as string
  requireLength('value as JSON', text, lengthMax)
  return text
}
