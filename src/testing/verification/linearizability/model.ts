/**
 * A model is the sequential specification of an object. The checker searches for an order of the operations that respects real
 * time and that the model allows. States must be immutable, because the search keeps them for backtracking.
 */

import type { History } from '../history.ts'

/** `State` may be any value but `undefined`. */
export interface Model<State, Input, Output> {
  readonly name: string
  readonly initial: State
  /**
   * The state after the operation, or `undefined` if in this state it could not have given this output.
   * An absent output is unknown: any that the state allows is right.
   */
  step(state: State, input: Input, output: Output | undefined): State | undefined
  /** Whether two states are the same. */
  equal(a: State, b: State): boolean
  /** 32 bits. Equal states have equal hashes. */
  hash(state: State): number
  /**
   * Whether the operation never changes the state. The search places such an operation as early as it fits and tries no other
   * position, which is sound and avoids most of the work.
   */
  reads?(input: Input, output: Output | undefined): boolean
  /**
   * Whether the operation is valid in every state and always produces the same state. The search then never places an open
   * operation directly before it, which helps with many open writes.
   */
  overwrites?(input: Input): boolean
  /**
   * The partition that the operation touches. Partitions share no state and are checked separately, because linearizability is
   * local (Herlihy and Wing, 1990). By default there is one partition.
   */
  partition?(input: Input): string
  /**
   * Decides one partition without a search, for objects that allow this.
   *
   * @returns the indexes of conflicting operations, `[]` if a valid order exists, or `undefined` to fall back to the search.
   */
  conflict?(operations: History<Input, Output>): readonly number[] | undefined
  /** Formats an operation for reports. */
  describe?(input: Input, output: Output | undefined): string
}

/** A `Model` whose step may have several results. An empty result rejects the operation. */
export interface NondeterministicModel<State, Input, Output>
  extends Omit<
    Model<State, Input, Output>,
    'step' | 'reads' | 'overwrites' | 'conflict' | 'initial'
  > {
  readonly initial: readonly State[]
  step(state: State, input: Input, output: Output | undefined): readonly State[]
}

/**
 * The deterministic model whose state is the set of all states in which the object might be. No state is
 * in it twice. Costs one step of the inner model for each possible state.
 */
export function stateSets<State, Input, Output>(
  model: NondeterministicModel<State, Input, Output>,
): Model<readonly State[], Input, Output> {
  const has = (states: readonly State[], state: State): boolean =>
    states.some((b) => model.equal(b, state))
  const distinct = (states: readonly State[]): State[] => {
    const kept: State[] = []
    for (const state of states) if (!has(kept, state)) kept.push(state)
    return kept
  }
  return {
    name: model.name,
    initial: distinct(model.initial),
    step(states, input, output) {
      const after = distinct(states.flatMap((state) => model.step(state, input, output)))
      return after.length === 0 ? undefined : after
    },
    equal: (a, b) => a.length === b.length && a.every((state) => has(b, state)),
    // A sum, because the set has no order.
    hash: (states) => states.reduce((sum, state) => (sum + mixBits(model.hash(state))) | 0, 0),
    ...(model.partition === undefined ? {} : { partition: model.partition }),
    ...(model.describe === undefined ? {} : { describe: model.describe }),
  }
}

/** Scrambles a 32-bit value with the finalizer of MurmurHash3. */
export function mixBits(value: number): number {
  let bits = value | 0
  bits = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b)
  bits = Math.imul(bits ^ (bits >>> 13), 0xc2b2ae35)
  return bits ^ (bits >>> 16)
}
