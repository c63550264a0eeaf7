/**
 * A summary (aggregate function) folds the values of a window into a state of bounded size. States can be merged,
 * as when two sessions become one, and stored as JSON.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireLength, requireNumber, shownValue } from '../../ports/arguments.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'

export interface Summary<Value, Result> {
  /** The result of a window with these values. */
  readonly summary: (values: readonly Value[]) => Result
}

/** `add` and `merge` may change the state that they are given first, and never throw. */
export interface Accumulator<Input = unknown, State = unknown, Result = unknown> {
  /** Stored, so that no other summary reads its states. */
  readonly name: string
  /** It compares values by their JSON. */
  readonly readsJson?: boolean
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

/** @throws {InvalidArgumentError} */
export function getAccumulator(subject: string, summary: object): Accumulator {
  const accumulator = accumulators.get(summary)
  if (accumulator !== undefined) return accumulator
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(summary)}; expected sum(), count(), average(), top(), distinct() or quantiles()`,
  )
}

/** The bound keeps every sum finite: JSON has no infinity. */
export function numberInput(value: unknown): number {
  requireNumber('value', value as number, -1e290, 1e290)
  return value as number
}

/** Values are equal if their JSON is. */
export function jsonInput(value: unknown, lengthMax: number): string {
  const text = JSON.stringify(value)
  requireLength('value as JSON', text, lengthMax)
  return text
}
