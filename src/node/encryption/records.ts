/**
 * Encryption of the values of a record store, and their re-encryption after a key rotation. The numbers of `add` stay
 * plain, because the engine calculates with them.
 */
import { errorFields, errorMessage } from '../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../core/errors/errors.ts'
import type { Observer } from '../../core/observability/observer.ts'
import {
  type Encryption,
  isEncrypted,
  plainBytesMax,
  requireEncryptable,
  type TolerantPage,
} from '../../core/ports/data/encryption.ts'
import type { EntryStore } from '../../core/ports/data/entry-store.ts'
import type { StoredValue } from '../../core/ports/data/stored-values.ts'
import type { DuePage, RecordStore, StoredRecord } from '../../core/ports/record-store.ts'

export interface EncryptedRecords extends RecordStore {
  /**
   * Rewrites each record that uses an older secret. It is safe to repeat, and to run beside other writers.
   * @returns the number of records rewritten.
   */
  reencrypt(): Promise<number>
}

/** No engine can list its spaces, so this space has a record for each one that `reencrypt` must visit. */
export const spaceIndex = 'encrypted-spaces'
/** At this size the cache of indexed spaces is cleared, and spaces are written to the index again. */
const indexedMax = 10_000
const pageMax = 100
const isNumber = (value: string): boolean => /^-?\d{1,19}$/.test(value)

export function encryptedRecords(
  inner: RecordStore,
  encryption: Encryption,
  observer: Observer,
): EncryptedRecords {
  const valueMaxBytes = plainBytesMax(inner.capabilities.valueMaxBytes)
  const index = createSpaceIndexer(inner)
  const listDue = inner.listDue?.bind(inner)

  function decrypt<Read extends StoredRecord>(space: string, record: Read): Read {
    if (isNumber(record.value)) return record
    // The record may be older than the index. If indexing fails, the next read tries again.
    if (!encryption.isCurrent(record.value)) index(space).catch(() => {})
    return { ...record, value: encryption.decrypt(record.value, ['record', space, record.key]) }
  }

  /** @returns `false` if it needs no rewrite, which another writer may have done meanwhile. */
  async function reencrypt(space: string, listed: StoredRecord): Promise<boolean> {
    let record: StoredRecord | undefined = listed
    while (record && !isNumber(record.value) && !encryption.isCurrent(record.value)) {
      const { key, value, version }: StoredRecord = decrypt(space, record)
      const written = await store.put({ space, key, value, expected: version })
      if (written !== undefined) return true
      record = await inner.get(space, key)
    }
    return false
  }

  const store: EncryptedRecords = {
    capabilities: { ...inner.capabilities, valueMaxBytes },
    ...(inner.entries && { entries: encryptedEntries(inner.entries, encryption, index) }),
    async get(space, key) {
      const record = await inner.get(space, key)
      return record && decrypt(space, record)
    },
    async put(write) {
      const { space, key, value } = write
      if (typeof value === 'string') requireEncryptable('value', value, valueMaxBytes)
      await index(space)
      if (typeof value !== 'string' || value === '') return inner.put(write)
      return inner.put({ ...write, value: encryption.encrypt(value, ['record', space, key]) })
    },
    add: (space, key, addition) => inner.add(space, key, addition),
    async take(space, options) {
      const taken = await inner.take(space, options)
      const records = taken.records.flatMap((record) => {
        try {
          return decrypt(space, record)
        } catch (error) {
          // The record is due again after `holdMs`, and must not block the rest of the batch.
          observer.event('decryptionFailed', errorFields(error))
          return []
        }
      })
      return { ...taken, records }
    },
    list: async (space, page: TolerantPage) =>
      (await inner.list(space, page)).map((record) => {
        try {
          return decrypt(space, record)
        } catch (error) {
          if (page.keepsUnreadable && isEncrypted(record.value)) return record
          throw error
        }
      }),
    ...(listDue && {
      listDue: async (space: string, page: DuePage) =>
        (await listDue(space, page)).map((record) => decrypt(space, record)),
    }),
    watch: (space, wake) => inner.watch(space, wake),
    async reencrypt() {
      let count = 0
      for await (const { key: space } of allRecords(inner, spaceIndex)) {
        for await (const listed of allRecords(inner, space)) {
          const isRewritten = await reencrypt(space, listed)
          if (isRewritten) count += 1
        }
      }
      return count
    },
  }
  return store
}

function encryptedEntries(
  inner: EntryStore,
  encryption: Encryption,
  index: (space: string) => Promise<unknown>,
): EntryStore {
  return {
    ...(inner.sweep && { sweep: inner.sweep.bind(inner) }),
    keys: (space, range) => inner.keys(space, range),
    async get(space, key, needsVersion) {
      const entry = await inner.get(space, key, needsVersion)
      if (entry === undefined) return undefined
      // As for other records, the next read tries again.
      if (!encryption.isCurrent(entry.value)) index(space).catch(() => {})
      return { ...entry, value: encryption.decrypt(entry.value, ['record', space, key]) }
    },
    async put(space, write) {
      try {
        await index(space)
      } catch (cause) {
        if (outcomeOf(cause) !== 'unknown') throw cause
        throw new UnavailableError(`the entry was not written: ${errorMessage(cause)}`, { cause })
      }
      const value = write.value && encryption.encrypt(write.value, ['record', space, write.key])
      return inner.put(space, { ...write, value })
    },
  }
}

/** @param inner the store without encryption. */
export async function* recordValues(inner: RecordStore): AsyncIterable<StoredValue> {
  for await (const { key: space } of allRecords(inner, spaceIndex)) {
    for await (const listed of allRecords(inner, space)) {
      const { key, value: stored } = listed
      if (isNumber(stored)) continue
      async function replace(value: string): Promise<void> {
        // A heartbeat changes the version and leaves the value.
        let record: StoredRecord | undefined = listed
        while (record?.value === stored) {
          const written = await inner.put({ space, key, value, expected: record.version })
          if (written !== undefined) return
          record = await inner.get(space, key)
        }
      }
      yield { place: ['record', space, key], stored, replace }
    }
  }
}

function createSpaceIndexer(inner: RecordStore): (space: string) => Promise<unknown> {
  const indexed = new Map<string, Promise<unknown>>()
  async function write(space: string): Promise<void> {
    // This read rejects an invalid space name before it gets into the index.
    await inner.get(space, spaceIndex)
    await inner.put({
      space: spaceIndex,
      key: space,
      value: '1',
      expected: 'absent',
      evenIfFull: true,
    })
  }
  return (space) => {
    const pending = indexed.get(space)
    if (pending !== undefined) return pending
    if (indexed.size >= indexedMax) indexed.clear()
    const writing = write(space)
    indexed.set(space, writing)
    writing.catch(() => indexed.delete(space))
    return writing
  }
}

export async function* allRecords(store: RecordStore, space: string): AsyncIterable<StoredRecord> {
  for (let from = {}; ;) {
    const page = await store.list(space, { ...from, limit: pageMax })
    const last = page.at(-1)
    if (last === undefined) return
    yield* page
    from = { after: last.key }
  }
}
