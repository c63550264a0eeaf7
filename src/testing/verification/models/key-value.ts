/**
 * A key-value store of strings. The state includes its hash, so an append hashes only the new text.
 */
import type { Model } from '../linearizability/model.ts'
import { formatValue, hashText } from './value.ts'

export type KeyValueInput =
  | { readonly type: 'get'; readonly key: string }
  | { readonly type: 'put'; readonly key: string; readonly value: string }
  | { readonly type: 'append'; readonly key: string; readonly value: string }
  | { readonly type: 'delete'; readonly key: string }

export interface KeyValueState {
  readonly value: string | null
  readonly hash: number
}

/** The result of a get, or null if the key is absent. It is ignored for other operations. */
export type KeyValueOutput = string | null

/**
 * The model of a key-value store with get, put and append. Each key is checked separately.
 *
 * @param unset what a key holds that was never put: null, or '' where the store knows no difference.
 */
export function keyValue(
  unset: string | null = null,
): Model<KeyValueState, KeyValueInput, KeyValueOutput> {
  const absent: KeyValueState = { value: unset, hash: hashText(unset ?? '') }
  return {
    name: 'key-value',
    initial: absent,
    step(state, input, output) {
      if (input.type === 'get') {
        return output === undefined || output === state.value ? state : undefined
      }
      if (input.type === 'delete') return absent
      if (input.type === 'put') return { value: input.value, hash: hashText(input.value) }
      const value = (state.value ?? '') + input.value
      return { value, hash: hashText(input.value, state.hash) }
    },
    reads: (input) => input.type === 'get',
    overwrites: (input) => input.type === 'put' || input.type === 'delete',
    equal: (a, b) => a.hash === b.hash && a.value === b.value,
    hash: (state) => state.hash,
    partition: (input) => input.key,
    describe(input, output) {
      if (input.type === 'get') return `get → ${formatValue(output)}`
      if (input.type === 'delete') return 'delete'
      return `${input.type} ${formatValue(input.value)}`
    },
  }
}
