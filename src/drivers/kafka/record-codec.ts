/**
 * Record codec: key, body and headers are Kafka's own, so other programs can read and write them. The id is one more
 * header; a record without it is named after where it lies.
 */
import type { LogEntry } from '../../ports/log-store.ts'
import type { OffsetEntry, OffsetPage, OffsetQuestion } from '../shared/logs/offset-log.ts'
import type { Fetched, FetchedRecord, KafkaRecord } from './client.ts'

const idHeader = 'x-holdfast-id'

export function recordOf({ id, key, body, headers }: LogEntry): KafkaRecord {
  return { key, value: body, headers: { ...headers, [idHeader]: id } }
}

/** At least what the record takes in a batch. */
export function sizeBytes({ key = '', value, headers }: KafkaRecord): number {
  const texts = [key, value, ...Object.entries(headers).flat()]
  return texts.reduce((sum, text) => sum + Buffer.byteLength(text) + 5, 32)
}

/** Another program's id or key can be any bytes, and must fit into the note of an attempt and into a dead letter. */
const isName = (text: string | undefined): text is string =>
  text !== undefined && text.length <= 200 && text.trim() !== '' && !text.includes('\0')

function entryOf(partition: number, record: FetchedRecord): OffsetEntry {
  const { key, value, offset, timeMs } = record
  const { [idHeader]: id, ...headers } = record.headers
  const entry = {
    id: isName(id) ? id : `kafka-${timeMs}-${partition}-${offset}`,
    ...(isName(key) ? { key } : {}),
    body: value,
    ...(Object.keys(headers).length > 0 ? { headers } : {}),
  }
  return { entry, offset, appendedAtMs: timeMs }
}

/** Leaves out the markers of transactions, and the records of those that were aborted: the broker sends both. */
export function pageOf(
  { partition, offset, limit }: OffsetQuestion,
  fetched: Fetched,
): Omit<OffsetPage, 'missed'> {
  const entries: OffsetEntry[] = []
  let { aborted } = fetched
  let next = offset
  for (const record of fetched.records) {
    if (entries.length === limit) break
    const own = aborted.find(
      (one) => one.producerId === record.producerId && Number(one.firstOffset) <= record.offset,
    )
    if (record.isControl) aborted = aborted.filter((one) => one !== own)
    if (record.offset < offset) continue
    if (!record.isControl && own === undefined) entries.push(entryOf(partition, record))
    next = record.offset + 1
  }
  return { entries, next }
}
