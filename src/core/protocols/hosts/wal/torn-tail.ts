/**
 * Distinguishes a torn write from corruption. A torn write was never acknowledged, so the log can end there. Corruption
 * affects acknowledged records, so recovery must fail.
 *
 * A valid record after the damage proves nothing, because the sectors of an unsynced group reach the disk in any order.
 * However, each record stores how far the log was durable when it was written. The damage is corruption if a later record
 * shows that it was durable. Corruption of the very last group goes undetected, unless the log was closed and so ends with a
 * mark.
 *
 * The idea is from Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage" (2018), 3.3.3.
 */
import type { DiskFile } from '../../../runtime/disk.ts'
import { decodeRecordHeader, type RecordLocation, recordHeaderBytes } from './format.ts'

const chunkBytes = 1_048_576

/**
 * Looks behind `from` for a record that proves `sequence` durable.
 * @returns where it stands, or `undefined`.
 */
export async function findDurabilityProof(
  file: DiskFile,
  sizeBytes: number,
  from: RecordLocation,
  sequence: number,
): Promise<number | undefined> {
  for (let start = from.offset; start < sizeBytes; start += chunkBytes) {
    // Pieces overlap, so that a header that lies across two is seen whole.
    const chunk = await file.readAt(start, Math.min(sizeBytes - start, chunkBytes + 24))
    const offset = scanChunk(chunk, { ...from, offset: start }, sequence)
    if (offset !== undefined) return offset
  }
  return undefined
}

function scanChunk(
  chunk: Uint8Array,
  location: RecordLocation,
  sequence: number,
): number | undefined {
  const view = new DataView(chunk.buffer, chunk.byteOffset, chunk.length)
  const number = (at: number): number =>
    view.getUint32(at, true) + view.getUint32(at + 4, true) * 2 ** 32
  for (let at = 0; at + recordHeaderBytes <= chunk.length; at += 8) {
    // This cheap test rejects almost every offset before the checksum is computed.
    if (number(at + 24) < sequence || number(at + 16) <= sequence) continue
    const offset = location.offset + at
    const header = decodeRecordHeader(chunk.subarray(at, at + recordHeaderBytes), {
      ...location,
      offset,
    })
    if (header !== undefined) return offset
  }
  return undefined
}
