/** A LIFO stack. Each state links to the one below it, and holds the hash of the whole stack. */
import { findStackConflict } from '../containers/stack-conflict.ts'
import type { History, Value } from '../history.ts'
import type { Model } from '../linearizability/model.ts'
import { formatValue, hashValue } from './value.ts'

export type StackInput = { readonly type: 'push'; readonly value: Value } | { readonly type: 'pop' }

/** The popped value, or null if the stack was empty. It is ignored for a push. */
export type StackOutput = Value

export interface StackState {
  readonly value: Value
  /** Absent: this is the bottom, which holds nothing. */
  readonly below?: StackState
  readonly size: number
  readonly hash: number
}

/** The model of a LIFO stack. Elements must not be null, which stands for an empty stack. */
export function stack(): Model<StackState, StackInput, StackOutput> {
  return {
    name: 'stack',
    initial: { value: null, size: 0, hash: 0 },
    step(state, input, output) {
      if (input.type === 'push') {
        const hash = (Math.imul(state.hash, 31) + hashValue(input.value)) | 0
        return { value: input.value, below: state, size: state.size + 1, hash }
      }
      if (output !== undefined && !Object.is(output, state.value)) return undefined
      return state.below ?? state
    },
    reads: (input, output) => input.type === 'pop' && output === null,
    conflict: (operations: History<StackInput, StackOutput>) =>
      findStackConflict(operations, (input) =>
        input.type === 'push' ? { put: input.value } : 'take',
      ),
    equal: sameStack,
    hash: (state) => state.hash ^ state.size,
    describe: (input, output) =>
      input.type === 'push' ? `push ${formatValue(input.value)}` : `pop → ${formatValue(output)}`,
  }
}

function sameStack(a: StackState, b: StackState): boolean {
  let left: StackState | undefined = a
  let right: StackState | undefined = b
  while (left !== right) {
    if (left === undefined || right === undefined) return false
    if (left.size !== right.size || left.hash !== right.hash) return false
    if (!Object.is(left.value, right.value)) return false
    left = left.below
    right = right.below
  }
  return true
}
