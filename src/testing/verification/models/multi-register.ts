/**
 * Atomic transactions on several registers, which checks strict serializability. All registers form one partition, so use few
 * keys. For long histories, use `checkIsolation`.
 */
import type { Value } from '../history.ts'
import { type Model, mixBits } from '../linearizability/model.ts'
import { formatValue, hashText, hashValue } from './value.ts'

export type MultiRegisterStep =
  | { readonly type: 'read'; readonly key: string }
  | { readonly type: 'write'; readonly key: string; readonly value: Value }

/** In program order: a step sees the writes of those before it. */
export type MultiRegisterInput = readonly MultiRegisterStep[]

/** What the reads saw, in their order. */
export type MultiRegisterOutput = readonly Value[]

export interface MultiRegisterState {
  readonly values: ReadonlyMap<string, Value>
  readonly hash: number
}

/**
 * The model of several registers that transactions read and write atomically.
 *
 * @param initial what registers hold that were never written: the same for all, or by key, others null.
 */
export function multiRegister(
  initial: Value | ReadonlyMap<string, Value> = null,
): Model<MultiRegisterState, MultiRegisterInput, MultiRegisterOutput> {
  const initialValue = (key: string): Value =>
    initial instanceof Map
      ? ((initial as ReadonlyMap<string, Value>).get(key) ?? null)
      : (initial as Value)
  const hashEntry = (key: string, value: Value): number => mixBits(hashText(key) ^ hashValue(value))

  function applyWrite(state: MultiRegisterState, key: string, value: Value): MultiRegisterState {
    const before = state.values.get(key)
    const hash =
      state.hash + hashEntry(key, value) - (before === undefined ? 0 : hashEntry(key, before))
    return { values: new Map(state.values).set(key, value), hash: hash | 0 }
  }

  return {
    name: 'multi-register',
    initial: { values: new Map(), hash: 0 },
    step(state, steps, output) {
      let after = state
      let reads = 0
      for (const step of steps) {
        if (step.type === 'write') after = applyWrite(after, step.key, step.value)
        else {
          const seen = output?.[reads++]
          const { key } = step
          if (seen !== undefined && !Object.is(seen, after.values.get(key) ?? initialValue(key))) {
            return undefined
          }
        }
      }
      return after
    },
    reads: (steps) => steps.every(({ type }) => type === 'read'),
    equal: (a, b) =>
      a.hash === b.hash &&
      a.values.size === b.values.size &&
      [...a.values].every(([key, value]) => Object.is(b.values.get(key), value)),
    hash: ({ hash }) => hash,
    describe(steps, output) {
      let reads = 0
      return steps
        .map((step) =>
          step.type === 'write'
            ? `write ${step.key} ${formatValue(step.value)}`
            : `read ${step.key} → ${formatValue(output?.[reads++])}`,
        )
        .join(', ')
    },
  }
}
