/** A counter. An addition may return the new value. */
import type { Model } from '../linearizability/model.ts'
import { formatValue, hashValue } from './value.ts'

export type CounterInput =
  { readonly type: 'add'; readonly amount: bigint } | { readonly type: 'read' }

/** The value that was read, or the value after an addition (null if the store does not return it). */
export type CounterOutput = bigint | null

/** The model of a counter with additions and reads. */
export function counter(initial = 0n): Model<bigint, CounterInput, CounterOutput> {
  return {
    name: 'counter',
    initial,
    step(state, input, output) {
      const after = input.type === 'add' ? state + input.amount : state
      return output === undefined || output === null || output === after ? after : undefined
    },
    reads: (input) => input.type === 'read' || input.amount === 0n,
    equal: (a, b) => a === b,
    hash: (state) =>
      state > -2_147_483_648n && state < 2_147_483_648n
        ? hashValue(Number(state))
        : hashValue(state),
    describe: (input, output) =>
      input.type === 'read'
        ? `read → ${formatValue(output)}`
        : `add ${input.amount}${typeof output === 'bigint' ? ` → ${output}` : ''}`,
  }
}
