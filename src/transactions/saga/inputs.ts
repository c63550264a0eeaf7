/**
 * Stores each large saga input in its own record, so that it is not rewritten with every step. It is written before its saga
 * begins, and expires with it.
 */

import { CorruptDataError, KeyReusedError } from '../../errors.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import { canonicalJson } from '../../primitives/canonical-json.ts'
import { withStoreRetries } from '../../primitives/decision/conditional-write.ts'
import { centuryMs } from '../../primitives/decision/decision.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type CheckedInput, checkInput } from '../steps/checked-input.ts'
import type { SagaPlan } from './definition.ts'
import type { SagaState } from './state.ts'
import type { StoredSaga } from './view.ts'

/** Longer inputs are stored separately. */
const inlineLengthMax = 4_096
export const inputLengthMax = 262_144
const space = 'saga-input'

export interface SagaInputs {
  /**
   * @returns the part of the state that says where the input is.
   * @throws {KeyReusedError} a large input of other content was kept under this key.
   */
  keep(key: string, text: string): Promise<Pick<SagaState, 'input' | 'inputLength'>>
  of(key: string, state: SagaState): Promise<unknown>
  /** Lets it expire after the saga's `retainMs`, as the tombstone does. Safe to repeat. */
  forget(key: string, retainMs: number | undefined): Promise<void>
}

export function sagaInputs(
  runtime: Runtime,
  records: RecordStore,
  retainMsDefault: number,
): SagaInputs {
  return {
    async keep(key, text) {
      if (text.length <= inlineLengthMax) return { input: JSON.parse(text) }
      const write = { space, key, expected: 'absent', value: text } as const
      while ((await withStoreRetries(runtime, () => records.put(write))) === undefined) {
        const known = await records.get(space, key)
        if (known === undefined) continue
        if (!isSameInput(JSON.parse(known.value), JSON.parse(text))) {
          throw new KeyReusedError(`"${key}" was already used with different input`, {
            details: { key },
          })
        }
        // It may be left from an expired saga, and about to expire too. `joined` sets the expiry again.
        const kept = { space, key, expected: known.version, expiresInMs: centuryMs }
        if (await withStoreRetries(runtime, () => records.put(kept))) break
      }
      return { inputLength: text.length }
    },
    async of(key, state) {
      if (state.inputLength === undefined) return state.input
      const stored = await withStoreRetries(runtime, () => records.get(space, key))
      if (stored !== undefined) return JSON.parse(stored.value)
      throw new CorruptDataError(
        `the input of "${key}" is missing from the store; the saga cannot continue`,
      )
    },
    async forget(key, retainMs = retainMsDefault) {
      for (;;) {
        const stored = await records.get(space, key)
        if (stored === undefined) return
        const expected = stored.version
        if (await records.put({ space, key, expected, expiresInMs: retainMs })) return
      }
    },
  }
}

/** Compares two inputs, ignoring the order of properties. */
export function isSameInput(one: unknown, other: unknown): boolean {
  const text = (input: unknown): string => canonicalJson('input', input, inputLengthMax)
  return text(one) === text(other)
}

/**
 * Validates the input as the steps will get it. A repeat joins its saga even if a rule of the schema, such as "in the
 * future", no longer holds.
 * @param earlier the input of the saga that has this id already, if any.
 */
export async function validated(
  { name, input: schema, inputValues }: SagaPlan,
  text: string,
  earlier: () => Promise<unknown>,
): Promise<CheckedInput | undefined> {
  if (schema === undefined) return undefined
  try {
    return (await checkInput(schema, inputValues.parse(text), `input of saga "${name}"`)).checked
  } catch (error) {
    const known = await earlier()
    if (known !== undefined && isSameInput(known, JSON.parse(text))) return undefined
    throw error
  }
}

/** @throws {KeyReusedError} it was already started with different input. */
export async function joined(
  inputs: SagaInputs,
  { name, retainMs }: SagaPlan,
  id: string,
  given: Pick<SagaState, 'input' | 'inputLength'>,
  { key, state, outcome }: StoredSaga,
): Promise<void> {
  const isApart = given.inputLength !== undefined
  const wasApart = state?.inputLength !== undefined
  // The input was just stored for a saga that does not need it.
  if (isApart && (!wasApart || outcome !== undefined)) await inputs.forget(key, retainMs)
  if (state === null) return // cancelled before it was started, whatever the input
  // `store` has already compared large inputs.
  if (isApart && wasApart) return
  if (!isApart && !wasApart && isSameInput(state.input, given.input)) return
  throw new KeyReusedError(
    `saga "${name}" with id "${id}" was already started with different input`,
    {
      details: { saga: name, id },
    },
  )
}
