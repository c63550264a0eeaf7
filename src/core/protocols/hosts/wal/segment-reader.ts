/**
 * Reads a segment in large chunks, and stops at the first invalid record. `recovery.ts` decides whether that is a torn write
 * or corruption.
 */
import type { DiskFile } from '../../../runtime/disk.ts'
import { crc32c } from './checksum.ts'
import {
  decodeRecordHeader,
  decodeSegmentHeader,
  type RecordHeader,
  recordBytes,
  recordHeaderBytes,
  type SegmentHeader,
  segmentHeaderBytes,
} from './format.ts'

export interface SegmentReader {
  readonly segment: number
  /** `undefined` if the header is damaged or belongs to another log or segment. */
  readonly header: SegmentHeader | undefined
  readonly sizeBytes: number
  /** @returns `undefined` after the last valid record. */
  next(): Promise<ReadRecord | undefined>
  /** Where `next` will read: after the last record. */
  position(): number
  /** What `chain` of the next record must be, and its sequence. */
  expected(): ExpectedRecord
}

export interface ReadRecord {
  readonly header: RecordHeader
  readonly payload: Uint8Array
  readonly position: number
}

export interface ExpectedRecord {
  readonly sequence: number
  readonly chain: number
}

const chunkBytes = 1_048_576

export async function segmentReader(
  file: DiskFile,
  logId: Uint8Array,
  segment: number,
): Promise<SegmentReader> {
  const sizeBytes = await file.sizeBytes()
  const window = slidingWindow(file, sizeBytes)
  const header = decodeSegmentHeader(await window.at(0, segmentHeaderBytes), logId)
  let position = segmentHeaderBytes
  let sequence = header?.firstSequence ?? 0
  let chain = header?.chain ?? 0

  return {
    segment,
    header: header?.segment === segment ? header : undefined,
    sizeBytes,
    position: () => position,
    expected: () => ({ sequence, chain }),
    async next() {
      const location = { logId, segment, offset: position }
      const parsed = decodeRecordHeader(await window.at(position, recordHeaderBytes), location)
      if (parsed === undefined || parsed.sequence !== sequence || parsed.chain !== chain) return
      if (parsed.length > sizeBytes - position - recordHeaderBytes) return undefined
      const payload = await window.at(position + recordHeaderBytes, parsed.length)
      if (payload.length < parsed.length || crc32c(payload) !== parsed.payloadCrc) return undefined
      const record = { header: parsed, payload, position }
      position += recordBytes(parsed.length)
      sequence++
      chain = parsed.crc
      return record
    },
  }
}

export interface SlidingWindow {
  /** The bytes there; fewer only at the end of the file. */
  at(position: number, length: number): Promise<Uint8Array>
}

function slidingWindow(file: DiskFile, sizeBytes: number): SlidingWindow {
  let start = 0
  let buffer: Uint8Array = new Uint8Array(0)
  return {
    async at(position, length) {
      const wanted = Math.max(0, Math.min(length, sizeBytes - position))
      if (position < start || position + wanted > start + buffer.length) {
        const available = Math.max(0, sizeBytes - position)
        buffer = await file.readAt(position, Math.min(available, Math.max(wanted, chunkBytes)))
        start = position
      }
      return buffer.subarray(position - start, position - start + wanted)
    },
  }
}
