/**
 * The page log is the archive format for SQLite's WAL. The WAL has no timestamps, so it is sampled, and a record holds the
 * pages that were committed between two samples. A large sample is split into several records with the same `Sample` fields.
 */
import { Buffer } from 'node:buffer'

export interface Sample {
  /** Every commit that had returned before this moment is in earlier samples. */
  readonly afterMs: number
  /** No commit of this sample or an earlier one came later. Never decreases. */
  readonly seenMs: number
  readonly pageBytes: number
  /** The size of the database after these commits. 0 if there were none. */
  readonly databasePages: number
}

export interface PageRecord extends Sample {
  /** Each page with its number. Numbers start at 1. */
  readonly pages: readonly (readonly [number, Uint8Array])[]
}

const headerBytes = 24

export function encodeRecord(record: PageRecord): Buffer {
  const header = Buffer.alloc(headerBytes + 4 * record.pages.length)
  header.writeUIntBE(record.afterMs, 0, 6)
  header.writeUIntBE(record.seenMs, 6, 6)
  header.writeUInt32BE(record.pageBytes, 12)
  header.writeUInt32BE(record.databasePages, 16)
  header.writeUInt32BE(record.pages.length, 20)
  for (const [index, [number]] of record.pages.entries()) {
    header.writeUInt32BE(number, headerBytes + 4 * index)
  }
  return Buffer.concat([header, ...record.pages.map(([, page]) => page)])
}

export function* decodeRecords(chunk: Uint8Array): Iterable<PageRecord> {
  let rest = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length)
  while (rest.length > 0) {
    const pageBytes = rest.readUInt32BE(12)
    const length = rest.readUInt32BE(20)
    const pageAt = (index: number): number => headerBytes + 4 * length + index * pageBytes
    yield {
      afterMs: rest.readUIntBE(0, 6),
      seenMs: rest.readUIntBE(6, 6),
      pageBytes,
      databasePages: rest.readUInt32BE(16),
      pages: Array.from({ length }, (_, index) => [
        rest.readUInt32BE(headerBytes + 4 * index),
        rest.subarray(pageAt(index), pageAt(index + 1)),
      ]),
    }
    rest = rest.subarray(pageAt(length))
  }
}
