/**
 * A read-write register, with or without compare-and-set.
 */
import type { Value } from '../history.ts'
import type { Model } from '../linearizability/model.ts'
import { formatValue, hashValue } from './value.ts'

export type RegisterInput =
  { readonly type: 'read' } | { readonly type: 'write'; readonly value: Value }

export type CasRegisterInput =
  RegisterInput | { readonly type: 'cas'; readonly from: Value; readonly to: Value }

/**
 * A read returns the value, or null if it was never written. A compare-and-set returns whether it swapped. The output of a
 * write is ignored.
 */
export type RegisterOutput = Value

/** The model of a register with read and write. */
export function register(initial: Value = null): Model<Value, RegisterInput, RegisterOutput> {
  return casRegister(initial, 'register')
}

/** The model of a register with read, write and compare-and-set. */
export function casRegister(
  initial: Value = null,
  name = 'cas-register',
): Model<Value, CasRegisterInput, RegisterOutput> {
  return {
    name,
    initial,
    step(state, input, output) {
      if (input.type === 'write') return input.value
      if (input.type === 'read') {
        return output === undefined || Object.is(output, state) ? state : undefined
      }
      const swapped = Object.is(input.from, state)
      if (output !== undefined && output !== swapped) return undefined
      return swapped ? input.to : state
    },
    reads: (input, output) => input.type === 'read' || (input.type === 'cas' && output === false),
    overwrites: (input) => input.type === 'write',
    equal: Object.is,
    hash: hashValue,
    describe(input, output) {
      if (input.type === 'write') return `write ${formatValue(input.value)}`
      if (input.type === 'read') return `read → ${formatValue(output)}`
      return `cas ${formatValue(input.from)} to ${formatValue(input.to)} → ${formatValue(output)}`
    },
  }
}
