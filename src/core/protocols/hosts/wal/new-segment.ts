/**
 * Creates a segment. Its header, opening record and directory entry are synced before the first append, so a crash in between
 * loses nothing that was acknowledged.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../errors/errors.ts'
import type { Disk, DiskFile } from '../../../runtime/disk.ts'
import { encodeRecord, encodeSegmentHeader, recordBytes, segmentHeaderBytes } from './format.ts'

/** What is known of the end of a log. */
export interface Tail {
  readonly segment: number
  readonly file: DiskFile
  /** The offset after the opening record. A segment that ends here is empty. */
  readonly start: number
  readonly position: number
  /** The sequence number of the next record. */
  readonly sequence: number
  /** The checksum of the last one. */
  readonly chain: number
}

export interface SegmentOptions {
  readonly folder: string
  readonly logId: Uint8Array
  readonly segment: number
  /** The sequence number of the opening record. */
  readonly sequence: number
  readonly chain: number
  readonly opening: Uint8Array
}

/**
 * @throws {UnavailableError} no space: there is no such segment.
 * @throws {OutcomeUnknownError} there may be one.
 */
export async function createSegment(disk: Disk, options: SegmentOptions): Promise<Tail> {
  const { folder, segment } = options
  const path = segmentPath(folder, segment)
  const file = await disk.open(path, 'create')
  const { bytes, chain } = firstBytes(options)
  try {
    await file.truncate(0)
    await file.writeAt(0, bytes)
  } catch (cause) {
    await discard(disk, folder, path, file)
    throw new UnavailableError(`${folder}: no new segment could be made: ${errorMessage(cause)}`, {
      cause,
    })
  }
  try {
    await file.sync()
    await disk.syncDirectory(folder)
  } catch (cause) {
    await file.close()
    throw new OutcomeUnknownError(`${path} may or may not be durable: ${errorMessage(cause)}`, {
      cause,
    })
  }
  const start = bytes.length
  return { segment, file, start, position: start, sequence: options.sequence + 1, chain }
}

function firstBytes(options: SegmentOptions): {
  readonly bytes: Uint8Array
  readonly chain: number
} {
  const { logId, segment, sequence, chain, opening } = options
  const offset = segmentHeaderBytes
  const bytes = new Uint8Array(offset + recordBytes(opening.length))
  bytes.set(encodeSegmentHeader({ segment, firstSequence: sequence, chain }, logId))
  // The segment before was synced to its last byte.
  const fields = { kind: 'opening', sequence, durable: sequence - 1, chain } as const
  const location = { logId, segment, offset }
  return { bytes, chain: encodeRecord(bytes, offset, fields, opening, location) }
}

async function discard(disk: Disk, folder: string, path: string, file: DiskFile): Promise<void> {
  try {
    await file.close()
    await disk.remove(path)
    await disk.syncDirectory(folder)
  } catch (cause) {
    throw new OutcomeUnknownError(
      `${path}: an unfinished segment stayed behind: ${errorMessage(cause)}`,
      { cause },
    )
  }
}

export function segmentPath(folder: string, segment: number): string {
  return `${folder}/${String(segment).padStart(16, '0')}.log`
}
