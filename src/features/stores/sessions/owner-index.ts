/**
 * The index from an owner to their sessions: one record for each pair. An entry is written before its session and outlives
 * it, so the index may name sessions that have ended, but omits none. Its value is the session's identifier.
 *
 * The key of an entry is `<digest of the owner>/<key of the session>`. A session's record notes in `indexed` for which owners
 * it has entries, and until when. Before each write of a session, the caller asks `covers` whether the entries outlast the new
 * expiry, and calls `add` if not. For example, a session that expires at 12:00 gets entries that expire at 18:00, and notes
 * 15:00. Its entries are written again only when its own expiry moves past 15:00.
 */
import { CorruptDataError } from '../../../core/errors/errors.ts'
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import { decodeRecord, digest, ownersOf, type SessionRecord } from './session-record.ts'

export interface OwnerIndex {
  /** Whether the session's entries last at least until this time. */
  covers(record: SessionRecord, untilMs: number): boolean
  /** Writes the entries of a session that has this long to live. @returns what the session must record. */
  add(key: string, record: SessionRecord, ttlMs: number): Promise<SessionRecord['indexed']>
  /** The keys of the sessions that an owner may have, or only of those that may have this identifier. */
  keysOf(owner: string, identifier?: string): Promise<readonly string[]>
}

const pageSize = 50
const backfillPageSize = 500
/** An entry outlives its session by this much, so that few writes of a session also extend it. */
const marginMs = 6 * 3_600_000
const backfilledKey = 'backfilled'
/** A session of 0.4 has no identifier until its next use. Its key stands in for one. */
const unidentified = '0'

export function createOwnerIndex(
  name: string,
  storage: () => Promise<RecordStore>,
  ageMaxMs: number,
): OwnerIndex {
  const space = `session-owner:${name}`
  const prefixOf = (owner: string): string => `${digest(owner)}/`

  async function writeEntries(key: string, record: SessionRecord, ttlMs: number): Promise<void> {
    const records = await storage()
    for (const owner of ownersOf(record)) {
      const entry = {
        space,
        key: prefixOf(owner) + key,
        value: record.identifier ?? unidentified,
        expiresInMs: ttlMs,
      }
      // An unconditional write, made of compare-and-set: an existing entry is replaced, which extends its expiry.
      for (let expected: bigint | 'absent' = 'absent'; ;) {
        const written = await records.put({ ...entry, expected })
        if (written !== undefined) break
        expected = (await records.get(space, entry.key))?.version ?? 'absent'
      }
    }
  }

  /** Indexes the sessions that releases up to 0.4 created, once. */
  async function backfill(records: RecordStore): Promise<void> {
    if ((await records.get(space, backfilledKey)) !== undefined) return
    async function index({ key, value }: StoredRecord): Promise<void> {
      const record = decodeIfIntact(`a session of "${name}"`, value)
      if (record !== undefined && record.indexed === undefined)
        await writeEntries(key, record, ageMaxMs + marginMs)
    }
    for await (const page of pages(records, `session:${name}`, '', backfillPageSize))
      await Promise.all(page.map(index))
    await records.put({ space, key: backfilledKey, value: '0', expected: 'absent' })
  }

  return {
    covers(record, untilMs) {
      const { indexed } = record
      return ownersOf(record).every(
        (owner) => indexed?.owners.includes(owner) && indexed.untilMs >= untilMs,
      )
    },
    async add(key, record, ttlMs) {
      await writeEntries(key, record, ttlMs + marginMs)
      // The session relies on only half of the margin. The other half allows for clock skew.
      return { owners: ownersOf(record), untilMs: record.usedMs + ttlMs + marginMs / 2 }
    },
    async keysOf(owner, identifier) {
      const records = await storage()
      await backfill(records)
      const prefix = prefixOf(owner)
      const keys: string[] = []
      for await (const page of pages(records, space, prefix, pageSize)) {
        for (const entry of page) {
          const key = entry.key.slice(prefix.length)
          // A session without an identifier is named by its key. If no entry matches, the result has the entries without an
          // identifier, and the caller must check their sessions.
          if (identifier === key || identifier === entry.value) return [key]
          if (identifier === undefined || entry.value === unidentified) keys.push(key)
        }
      }
      return keys
    },
  }
}

/** A damaged session logs nobody in, and its next use reports it. It must not keep others from ending their sessions. */
function decodeIfIntact(subject: string, text: string): SessionRecord | undefined {
  try {
    return decodeRecord(subject, text)
  } catch (error) {
    if (error instanceof CorruptDataError) return undefined
    throw error
  }
}

async function* pages(
  records: RecordStore,
  space: string,
  prefix: string,
  limit: number,
): AsyncGenerator<readonly StoredRecord[]> {
  for (let after: string | undefined = prefix; after !== undefined;) {
    const listed: readonly StoredRecord[] = await records.list(space, {
      ...(after !== '' && { after }),
      limit,
    })
    const page = listed.filter(({ key }) => key.startsWith(prefix))
    yield page
    // A page that is not full ends the scan, because the space or the prefix has ended.
    after = page[limit - 1]?.key
  }
}
