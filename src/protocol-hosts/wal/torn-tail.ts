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
import type { DiskFile } from '../../runtime/disk.ts'
import { decodeRecordHeader, type Place, recordHeaderBytes } from './format.ts'

const pieceBytes = 1_048_576

/**
 * Looks behind `from` for a record that proves `sequence` durable.
 * @returns where it stands, or `undefined`.
 */
export async function proofBehind(
  file: DiskFile,
  sizeBytes: number,
  from: Place,
  sequence: number,
): Promise<number | undefined> {
  for (let start = from.offset; start < sizeBytes; start += pieceBytes) {
    // Pieces overlap, so that a header that lies across two is seen whole.
    const piece = await file.readAt(start, Math.min(sizeBytes - start, pieceBytes + 24))
    const offset = proofIn(piece, { ...from, offset: start }, sequence)
    if (offset !== undefined) return offset
  }
  return undefined
}

function proofIn(piece: Uint8Array, place: Place, sequence: number): number | undefined {
  const view = new DataView(piece.buffer, piece.byteOffset, piece.length)
  const number = (at: number): number =>
    view.getUint32(at, true) + view.getUint32(at + 4, true) * 2 ** 32
  for (let at = 0; at + recordHeaderBytes <= piece.length; at += 8) {
    // This cheap test rejects almost every offset before the checksum is computed.
    if (number(at + 24) < sequence || number(at + 16) <= sequence) continue
    const offset = place.offset + at
    const header = decodeRecordHeader(piece.subarray(at, at + recordHeaderBytes), {
      ...place,
      offset,
    })
    if (header !== undefined) return offset
  }
  return undefined
}
