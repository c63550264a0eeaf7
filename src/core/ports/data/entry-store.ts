/**
 * An optional fast path of `RecordStore` for `store`: writes that need no read first, key ranges, and prompt deletion.
 *
 * An entry is an ordinary record, so moves, backups and re-encryption include it. It always has an expiry and is never due.
 * It needs no tombstone, so its versions need not grow across a deletion.
 *
 * The caller validates the arguments against the limits of `RecordWrite`, and has at most one write of a key in flight.
 * A driver never repeats a write that may have been applied.
 */
export interface EntryStore {
  /** @param needsVersion if `false`, the version may be empty. */
  get(space: string, key: string, needsVersion: boolean): Promise<VersionedEntry | undefined>
  /** @returns whether the entry was as expected, and so was written. */
  put(space: string, write: EntryWrite): Promise<boolean>
  /** The first `limit` keys of unexpired entries in the range, in UTF-8 order. */
  keys(space: string, range: KeyRange): Promise<readonly string[]>
  /**
   * Deletes about `limit` expired entries, at most 1_000. They may belong to other spaces of entries.
   * @returns in how many milliseconds there may be more, or `undefined` if no entry is left.
   */
  sweep?(space: string, limit: number): Promise<number | undefined>
}

export interface VersionedEntry {
  readonly value: string
  /** Decimal digits, which are valid only as `expected` of an `EntryWrite`. */
  readonly version: string
}

export interface EntryWrite {
  readonly key: string
  /** `any`, `absent`, `present` or a version. The first two need a `value` and an `expiresInMs` above 0. */
  readonly expected: string
  /** `undefined` keeps the value, and may keep the version. */
  readonly value: string | undefined
  /** `undefined` keeps the expiry, and 0 deletes the entry. */
  readonly expiresInMs: number | undefined
}

export interface KeyRange {
  /** Inclusive. */
  readonly from: string
  /** Exclusive. */
  readonly before: string
  /** 1 to 1_000. */
  readonly limit: number
}

/** Every space of entries starts with this, and no other space does. */
export const entrySpacePrefix = 'store-entries:'

export const mayCreate = ({ expected }: EntryWrite): boolean =>
  expected === 'any' || expected === 'absent'
