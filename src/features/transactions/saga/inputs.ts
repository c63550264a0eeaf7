/**
 * Stores each large saga input in its own record, so that it is not rewritten with every step. It is written before its saga
 * begins, and expires with it.
 */

import { CorruptDataError, KeyReusedError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { withStoreRetries } from '../../../core/primitives/decision/conditional-write.ts'
import { centuryMs, retainMsDefault } from '../../../core/primitives/decision/decision.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { embedText, isSameEmbedded } from '../../../core/values/json/embedded.ts'
import { splitTypes } from '../../../core/values/json/text.ts'
import { discardedError, isDiscarded } from '../host/listing.ts'
import { type CheckedInput, checkInput } from '../steps/checked-input.ts'
import type { SagaPlan } from './definition.ts'
import type { SagaState } from './state.ts'
import type { StoredSaga } from './view.ts'

/** Longer inputs are stored separately. */
const inlineLengthMax = 4_096
export const inputLengthMax = 262_144
export const inputSpace = 'saga-input'
/** How many inputs a process remembers, so that it need not read back what it has written. Their texts take at most 32 MB. */
const rememberedMax = 64

export class SagaInputStore {
  readonly #runtime: Runtime
  readonly #records: RecordStore
  /** The text is dropped when the saga starts to run. The version may be outdated, which its next write tells. */
  readonly #remembered = new Map<string, { readonly version: bigint; readonly text?: string }>()

  constructor(runtime: Runtime, records: RecordStore) {
    this.#runtime = runtime
    this.#records = records
  }

  /**
   * @returns the part of the state that says where the input is.
   * @throws {KeyReusedError} a large input of other content was kept under this key.
   */
  async store(key: string, text: string): Promise<Pick<SagaState, 'input' | 'inputLength'>> {
    // As in 0.6, the JSON alone decides where the input is, so that a repeat finds it.
    const length = splitTypes(text).text.length
    if (length <= inlineLengthMax) return { input: embedText(text) }
    let isStored = false
    while (!isStored)
      isStored = (await this.#create(key, text)) || (await this.#keepExisting(key, text))
    return { inputLength: text.length }
  }

  /** @param isNew this process has just begun the saga, so the input that it has stored last under the key is the saga's. */
  async load(key: string, state: SagaState, isNew = false): Promise<unknown> {
    if (state.inputLength === undefined) return state.input
    const written = this.#remembered.get(key)
    if (written) this.#remembered.set(key, { version: written.version })
    if (isNew && written?.text !== undefined) return embedText(written.text)
    const stored = await withStoreRetries(this.#runtime, () => this.#records.get(inputSpace, key))
    if (stored !== undefined) return embedText(stored.value)
    throw new CorruptDataError(
      `the input of "${key}" is missing from the store; the saga cannot continue`,
    )
  }

  /** Lets it expire after the saga's `retainMs`, as the tombstone does. Safe to repeat. */
  async expire(key: string, retainMs: number = retainMsDefault): Promise<void> {
    let expected = this.#remembered.get(key)?.version
    this.#remembered.delete(key)
    for (;;) {
      expected ??= (await this.#records.get(inputSpace, key))?.version
      if (expected === undefined) return
      const version = await this.#records.put({
        space: inputSpace,
        key,
        expected,
        expiresInMs: retainMs,
      })
      if (version) return
      expected = undefined
    }
  }

  /** @returns `false` if the key has an input already. */
  async #create(key: string, text: string): Promise<boolean> {
    const remembered = this.#remembered
    remembered.delete(key)
    const write = { space: inputSpace, key, expected: 'absent', value: text } as const
    const version = await withStoreRetries(this.#runtime, () => this.#records.put(write))
    if (version === undefined) return false
    remembered.set(key, { version, text })
    if (remembered.size > rememberedMax) remembered.delete(remembered.keys().next().value as string)
    return true
  }

  /** @returns `false` if the record has changed or expired meanwhile. */
  async #keepExisting(key: string, text: string): Promise<boolean> {
    const existing = await this.#records.get(inputSpace, key)
    if (existing === undefined) return false
    if (!isSameEmbedded(embedText(existing.value), embedText(text)))
      throw new KeyReusedError(`"${key}" was already used with different input`, {
        details: { key },
      })
    // It may be left from an expired saga, and about to expire too. `joinExisting` sets the expiry again.
    const extension = { space: inputSpace, key, expected: existing.version, expiresInMs: centuryMs }
    return Boolean(await withStoreRetries(this.#runtime, () => this.#records.put(extension)))
  }
}

/**
 * Validates the input as the steps will get it. A repeat joins its saga even if a rule of the schema, such as "in the
 * future", no longer holds.
 * @param readExisting the input of the saga that has this id already, if any.
 */
export async function validateInput(
  { name, input: schema, inputValues }: SagaPlan,
  text: string,
  readExisting: () => Promise<unknown>,
): Promise<CheckedInput | undefined> {
  if (schema === undefined) return undefined
  try {
    const input = inputValues.parse(splitTypes(text))
    const { checked } = await checkInput(schema, input, `input of saga "${name}"`)
    return checked
  } catch (error) {
    const existing = await readExisting()
    if (existing !== undefined && isSameEmbedded(existing, embedText(text))) return undefined
    throw error
  }
}

/** @throws {KeyReusedError} it was already started with different input. */
export async function joinExisting(
  inputs: SagaInputStore,
  { name, retainMs }: SagaPlan,
  id: string,
  inputRef: Pick<SagaState, 'input' | 'inputLength'>,
  { key, state, outcome }: StoredSaga,
): Promise<void> {
  const isSeparate = inputRef.inputLength !== undefined
  const wasSeparate = state?.inputLength !== undefined
  if (isDiscarded({ outcome })) {
    if (isSeparate) await inputs.expire(key, 0)
    throw discardedError(`saga "${name}"`, id)
  }
  // The input was just stored for a saga that does not need it.
  if (isSeparate && (!wasSeparate || outcome !== undefined)) await inputs.expire(key, retainMs)
  if (state === null) return // cancelled before it was started, whatever the input
  // `store` has already compared large inputs.
  if (isSeparate && wasSeparate) return
  if (!isSeparate && !wasSeparate && isSameEmbedded(state.input, inputRef.input)) return
  throw new KeyReusedError(
    `saga "${name}" with id "${id}" was already started with different input`,
    {
      details: { saga: name, id },
    },
  )
}
