/**
 * A learner is an algorithm in summation form (Chu et al., "Map-Reduce for Machine Learning on Multicore", 2006). In each round
 * the workers add up terms of their rows, and the coordinator makes the next state from the totals. All of it is pure.
 */

import type { Statistics } from './statistics.ts'
import { at, type Vector } from './vector.ts'

export interface Learner<Prediction, Parameters = unknown, State = unknown> {
  readonly learner: string
  /** The most features whose statistics fit into the record of a task. */
  readonly featuresMax: number
  /** The `typeof` of a label. Absent if the learner takes no labels. */
  readonly labelType?: 'number' | 'boolean' | 'string'
  /** Adds the terms of one row. @param state JSON; `undefined` in the first round. */
  add(into: Statistics, state: State | undefined, features: Vector, label: Prediction): void
  /** Computes the parameters and the next state from the totals of a round. */
  step(totals: Statistics, state: State | undefined): Step<Parameters, State>
  /** Applies trained parameters to the features of one row. */
  predict(parameters: Parameters, features: Vector): Prediction
  /** The probability of `true`. Absent if the learner has none. */
  probability?(parameters: Parameters, features: Vector): number
}

export interface Step<Parameters, State> {
  /** The best parameters so far. Present from the second round on. */
  readonly parameters?: Parameters
  /** The state for the next round. Absent once the learner has converged. */
  readonly state?: State
}

/** Returns the index of the first element with the lowest cost. */
export function indexOfLeast<Element>(
  list: readonly Element[],
  costOf: (element: Element) => number,
): number {
  let best = 0
  let least = Number.POSITIVE_INFINITY
  for (let index = 0; index < list.length; index++) {
    const cost = costOf(at(list, index))
    if (cost >= least) continue
    best = index
    least = cost
  }
  return best
}
