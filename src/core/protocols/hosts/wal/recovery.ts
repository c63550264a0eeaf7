/**
 * Recovers a log: it replays the segments in order, finds the end, and makes that end durable.
 *
 * After a failed sync, the page cache may still show bytes that the kernel will never write. A new process would trust them
 * and lose them in the next power loss. Recovery therefore rewrites and syncs everything that no later record proves durable.
 *
 * All segments but the last are sealed: each was synced to its end before the next was created, so any damage in one is
 * corruption. The last segment may end in a torn write. Each record has a `durable` field, the highest sequence that was synced
 * when it was written (`format.ts`), and a record is proven if a later one has it within that field:
 *
 *   sequence   7   8   9   10        11
 *   durable    6   7   7   damaged   9 or 10
 *
 * With 9 in record 11, nothing shows that record 10 was ever synced. The log is cut before it, and the unproven records 8 and 9
 * are rewritten. With 10, the damaged record had been synced and perhaps acknowledged, so recovery fails (`torn-tail.ts`).
 */
import { CorruptDataError } from '../../../errors/errors.ts'
import type { Disk, DiskFile } from '../../../runtime/disk.ts'
import { segmentPath, type Tail } from './new-segment.ts'
import { type ExpectedRecord, type SegmentReader, segmentReader } from './segment-reader.ts'
import { findDurabilityProof } from './torn-tail.ts'
import type { LogOptions } from './types.ts'

export interface RecoveredLog {
  /** The size of each segment, in order. */
  readonly sizes: Map<number, number>
  readonly tail: Tail
}

interface RecoveryContext {
  readonly disk: Disk
  readonly options: LogOptions
  readonly logId: Uint8Array
}

/** @returns `undefined` if there is no log yet. @throws {CorruptDataError} */
export async function recoverLog(
  disk: Disk,
  options: LogOptions,
  logId: Uint8Array,
): Promise<RecoveredLog | undefined> {
  const context: RecoveryContext = { disk, options, logId }
  const { folder, mustExist } = options
  const numbers = await listSegments(disk, folder)
  const last = numbers.at(-1)
  if (last === undefined) {
    if (!mustExist) return undefined
    throw new CorruptDataError(`${folder}: the log is gone; all its segments are missing`)
  }
  const sizes = new Map<number, number>()
  // The sequence and checksum with which the next segment must begin. They are unknown if earlier segments were deleted.
  let end: ExpectedRecord | undefined = numbers[0] === 1 ? { sequence: 1, chain: 0 } : undefined
  for (const segment of numbers.slice(0, -1)) {
    const sealed = await readSealed(context, segment, end)
    sizes.set(segment, sealed.sizeBytes)
    end = sealed.end
  }
  const tail = await readLast(context, last, end)
  if (tail !== undefined) {
    sizes.set(last, tail.position)
    return { sizes, tail }
  }
  if (sizes.size === 0 && (mustExist || last !== 1)) {
    throw corruptionError(segmentPath(folder, last), 0, 'it is the first segment, and not whole')
  }
  // A crash interrupted the creation of this segment, so it holds no acknowledged record.
  await disk.remove(segmentPath(folder, last))
  await disk.syncDirectory(folder)
  return sizes.size === 0 ? undefined : { sizes, tail: await reopenSealed(context, last - 1) }
}

/** A segment with another after it was synced to its last byte before that one was begun. */
async function readSealed(
  { disk, options, logId }: RecoveryContext,
  segment: number,
  after: ExpectedRecord | undefined,
): Promise<{ readonly sizeBytes: number; readonly end: ExpectedRecord }> {
  const path = segmentPath(options.folder, segment)
  const file = await disk.open(path, 'read')
  try {
    const reader = await segmentReader(file, logId, segment)
    const read = await readRecords(reader, after, options.replay, path)
    const at = read === undefined ? 0 : reader.position()
    if (read !== undefined && at === reader.sizeBytes) {
      return { sizeBytes: reader.sizeBytes, end: reader.expected() }
    }
    throw corruptionError(path, at, 'the next segment was begun when it was whole')
  } finally {
    await file.close()
  }
}

/**
 * Replays the last segment, cuts off a torn write, and leaves the file open for appending.
 * @returns `undefined` if it has no valid header and opening, and no record in it proves that it once had.
 */
async function readLast(
  { disk, options, logId }: RecoveryContext,
  segment: number,
  after: ExpectedRecord | undefined,
): Promise<Tail | undefined> {
  const path = segmentPath(options.folder, segment)
  const file = await disk.open(path, 'update')
  let tail: Tail | undefined
  try {
    const reader = await segmentReader(file, logId, segment)
    const read = await readRecords(reader, after, options.replay, path)
    const offset = read === undefined ? 0 : reader.position()
    const expected = read === undefined ? after : reader.expected()
    if (expected === undefined) throw corruptionError(path, 0, 'it is the first segment left')
    // `offset` is where the valid records end. Any bytes after it are a torn write, unless they prove the next record durable.
    const location = { logId, segment, offset }
    const proof = await findDurabilityProof(file, reader.sizeBytes, location, expected.sequence)
    if (proof !== undefined) {
      throw corruptionError(path, offset, `it was whole when what stands at ${proof} was written`)
    }
    if (read === undefined) return undefined
    await rewriteTail(file, reader, read.unprovenFrom)
    tail = { segment, file, start: read.start, position: offset, ...expected }
    return tail
  } finally {
    if (tail === undefined) await file.close()
  }
}

/** The segment before one that was never finished: whole, and synced before that one was begun. */
async function reopenSealed(
  { disk, options, logId }: RecoveryContext,
  segment: number,
): Promise<Tail> {
  const file = await disk.open(segmentPath(options.folder, segment), 'update')
  const reader = await segmentReader(file, logId, segment)
  while ((await reader.next()) !== undefined);
  return { segment, file, start: 0, position: reader.position(), ...reader.expected() }
}

interface ReplayResult {
  /** The offset after the opening record. */
  readonly start: number
  /** The offset of the first unproven record. It is 0 if that is the opening, so that the segment's header is rewritten too. */
  readonly unprovenFrom: number
}

/**
 * Replays the valid records of a segment, and leaves `reader` after the last one.
 * @param after how the previous segment ended, if that is known.
 * @returns `undefined` if the header or the opening is invalid, or the header does not continue `after`.
 */
async function readRecords(
  reader: SegmentReader,
  after: ExpectedRecord | undefined,
  replay: LogOptions['replay'],
  path: string,
): Promise<ReplayResult | undefined> {
  const { sequence, chain } = reader.expected()
  if (reader.header === undefined) return undefined
  if (after !== undefined && (after.sequence !== sequence || after.chain !== chain)) {
    return undefined
  }
  // `start` is 0 until the opening has been read. `unproven` has the records above the highest `durable` so far.
  let start = 0
  let durable = 0
  let unproven: { readonly sequence: number; readonly position: number }[] = []
  for (let record = await reader.next(); record !== undefined; record = await reader.next()) {
    const { header, payload, position } = record
    if ((header.kind === 'opening') !== (start === 0)) {
      throw corruptionError(path, position, 'an opening is the first record, and no other')
    }
    if (header.kind !== 'mark') replay({ kind: header.kind, payload, segment: reader.segment })
    if (header.durable > durable) {
      durable = header.durable
      unproven = unproven.filter((entry) => entry.sequence > durable)
    }
    unproven.push({ sequence: header.sequence, position: start === 0 ? 0 : position })
    if (start === 0) start = reader.position()
  }
  if (start === 0) return undefined
  return { start, unprovenFrom: unproven[0]?.position ?? reader.position() }
}

const copyBytes = 1_048_576

/** Cuts off a torn write, and writes the unproven bytes over themselves, so that the kernel writes them again at the sync. */
async function rewriteTail(file: DiskFile, reader: SegmentReader, from: number): Promise<void> {
  const end = reader.position()
  if (reader.sizeBytes > end) await file.truncate(end)
  for (let at = from; at < end; at += copyBytes) {
    await file.writeAt(at, await file.readAt(at, Math.min(copyBytes, end - at)))
  }
  await file.sync()
}

async function listSegments(disk: Disk, folder: string): Promise<readonly number[]> {
  const numbers = (await disk.list(folder))
    .filter((name) => /^\d{16}\.log$/.test(name))
    .map((name) => Number(name.slice(0, 16)))
  for (const [order, number] of numbers.entries()) {
    const expected = (numbers[0] ?? 0) + order
    if (number === expected) continue
    throw new CorruptDataError(`${segmentPath(folder, expected)} is missing; later ones are there`)
  }
  return numbers
}

function corruptionError(path: string, offset: number, reason: string): CorruptDataError {
  return new CorruptDataError(
    `${path} is damaged at byte ${offset}: ${reason}. Nothing was changed. Going on without what was ` +
      'there would break promises: leave this folder alone and restore from the other replicas',
    { details: { path, offset } },
  )
}
