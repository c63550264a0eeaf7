/**
 * Access to stored values for key rotation. A store without it is inspected through its other methods, or named in the
 * report as unchecked.
 */
export interface StoredValue {
  /** As in `Encryption.encrypt`. */
  readonly place: readonly string[]
  /** May be `undefined` if the value starts with the prefix `current`. */
  readonly stored: string | undefined
  /** Stores the text unless the value has changed or is gone. Absent where nothing can be rewritten. */
  readonly replace?: ((text: string) => Promise<unknown>) | undefined
}

/**
 * Yields every value of the namespace that exists during the whole scan.
 * @param current the prefix of values that need no rotation. Their text may be omitted.
 */
export type StoredValues = (current: string | undefined) => AsyncIterable<StoredValue>

export interface HoldsValues {
  readonly storedValues?: StoredValues
}
