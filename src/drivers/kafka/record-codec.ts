/**
 * Converts between log entries and Kafka records. Key, body and headers are native, so other programs can read and write them.
 * The id is a header; a record without it gets an id from its time, partition and offset.
 */
import { bytesOfText, isBinary, nullBody, textOfBytes } from '../../core/ports/data/byte-text.ts'
import type { LogEntry } from '../../core/ports/log-store.ts'
import type { OffsetEntry } from '../shared/logs/offset-log.ts'
import type { FetchedRecord, FetchResult, KafkaRecord } from './client.ts'

const idHeader = 'x-holdfast-id'

export const toBuffer = (text: string): Buffer =>
  isBinary(text) ? Buffer.from(bytesOfText(text)) : Buffer.from(text)

export function toKafkaRecord({ id, key, body, headers = {} }: LogEntry): KafkaRecord {
  const userHeaders = Object.entries(headers).filter(([name]) => name !== idHeader)
  return {
    key: key === undefined ? null : toBuffer(key),
    value: body === nullBody ? null : toBuffer(body),
    headers: [
      ...userHeaders.map(([name, text]) => [name, toBuffer(text)] as const),
      [idHeader, Buffer.from(id)],
    ],
  }
}

/** An upper bound on the size of the record in a batch. */
export function sizeBytes({ key, value, headers }: KafkaRecord): number {
  let size = 42 + (key?.length ?? 0) + (value?.length ?? 0)
  for (const [name, bytes] of headers) size += Buffer.byteLength(name) + (bytes?.length ?? 0) + 10
  return size
}

/** Another program can write any id, and it must fit into a dead letter. */
const isId = (text: string | undefined): text is string =>
  text !== undefined && text.length <= 200 && text.trim() !== '' && !text.includes('\0')

/** Of a repeated header the last value counts, as in Kafka's `lastHeader`. */
function toOffsetEntry(partition: number, record: FetchedRecord): OffsetEntry {
  const { key, value, offset, timeMs } = record
  const id = record.headers.findLast(([name]) => name === idHeader)?.[1]?.toString()
  const headers = record.headers
    .filter(([name]) => name !== idHeader)
    .map(([name, bytes]) => [name, bytes === null ? '' : textOfBytes(bytes)])
  const entry = {
    id: isId(id) ? id : `kafka-${timeMs}-${partition}-${offset}`,
    ...(key === null ? {} : { key: textOfBytes(key) }),
    body: value === null ? nullBody : textOfBytes(value),
    ...(headers.length > 0 ? { headers: Object.fromEntries(headers) } : {}),
  }
  return { entry, offset, appendedAtMs: timeMs }
}

/** The entries of a partition up to, and without, the offset `next`. */
export interface EntryRange {
  readonly entries: readonly OffsetEntry[]
  readonly next: number
}

/** Leaves out the markers of transactions, and the records of those that were aborted: the broker sends both. */
export function toEntryRange(partition: number, offset: number, fetched: FetchResult): EntryRange {
  const entries: OffsetEntry[] = []
  let { aborted } = fetched
  for (const record of fetched.records) {
    const transaction = aborted.find(
      (other) =>
        other.producerId === record.producerId && Number(other.firstOffset) <= record.offset,
    )
    if (record.isControl) aborted = aborted.filter((other) => other !== transaction)
    else if (record.offset >= offset && transaction === undefined)
      entries.push(toOffsetEntry(partition, record))
  }
  return { entries, next: Math.max(offset, fetched.next) }
}
