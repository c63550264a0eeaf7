/**
 * Line framing: reads the next batch of complete lines from a stream. An indented line belongs to the line before it, so
 * a stack trace is one entry. A batch depends only on its checkpoint and the bytes of the file.
 */
import type { Clock } from '../../runtime/clock.ts'
import type { FileCheckpoint } from './checkpoints.ts'
import { byteText, type FileReader } from './file-reader.ts'
import type { Tail } from './file-tracker.ts'
import { type ParsedLine, parseLine } from './line-parser.ts'

export interface CollectedLine {
  readonly raw: string
  readonly position: number
  readonly parsed: ParsedLine
  /** What lines are sorted by: the line's time, but not after it was read and not before that of the line above. */
  readonly orderMs: number
}

export interface Batch {
  readonly stream: string
  readonly file: string
  readonly atMs: number
  readonly lines: readonly CollectedLine[]
  /** What to save before the lines are sent, and after they are stored. */
  readonly before: FileCheckpoint
  readonly after: FileCheckpoint
  readonly hasMore: boolean
}

/** A longer line is cut into pieces. */
export const batchBytesMax = 524_288
/** How far the clocks of collectors and readers may differ. */
export const clockSkewMaxMs = 300_000
/** How long the last line waits for an indented one. */
const continuationMs = 400
/** How long a rotated file must be unchanged to count as closed by its writer. */
const closedAfterMs = 5_000
const lastBytesLength = 256
const newline = 10
const decoder = new TextDecoder()

const isIndented = (byte: number | undefined): boolean => byte === 32 || byte === 9

/** @param isQuiet nothing will be added to a last line that has its line break. */
function completeLength(bytes: Uint8Array, isQuiet: boolean): number {
  for (let end = bytes.length; end > 0; end--) {
    if (bytes[end - 1] !== newline || isIndented(bytes[end])) continue
    if (end < bytes.length || isQuiet) return end
  }
  if (bytes.length < batchBytesMax) return 0
  let character = bytes.length - 1
  while (character > bytes.length - 4 && (bytes[character] as number) >> 6 === 2) character -= 1
  return bytes.lastIndexOf(newline) + 1 || character
}

function linesOf(bytes: Uint8Array, checkpoint: FileCheckpoint, atMs: number): CollectedLine[] {
  const lines = []
  for (let start = 0, end = 0; start < bytes.length; start = end) {
    do end = bytes.indexOf(newline, end) + 1 || bytes.length
    while (isIndented(bytes[end]))
    // A writer that does not append leaves a hole of zeros after a truncation.
    const raw = decoder.decode(bytes.subarray(start, end)).replaceAll('\0', '').trimEnd()
    const position = checkpoint.position + start
    if (raw !== '') lines.push({ raw, position, parsed: parseLine(raw), orderMs: 0 })
  }
  // A clock that was far ahead once must not keep all later lines in the future.
  let orderMs = checkpoint.lastMs > atMs + clockSkewMaxMs ? 0 : checkpoint.lastMs
  const firstMs = lines.find(({ parsed }) => parsed.atMs !== undefined)?.parsed.atMs ?? atMs
  for (const line of lines) {
    orderMs = Math.max(orderMs, Math.min(atMs, line.parsed.atMs ?? firstMs))
    line.orderMs = orderMs
  }
  return lines
}

/** @returns without a batch: `waiting` for the rest of a line or for a scan, at the `end`, or at the end of a `closed` file. */
export async function readBatch(
  tail: Tail,
  reader: FileReader,
  clock: Clock,
  isFlushing: boolean,
): Promise<Batch | 'waiting' | 'end' | 'closed'> {
  const { checkpoint } = tail
  const { position, lastBytes, intent } = checkpoint
  const askedMs = clock.monotonicMs()
  const askedBytes = intent ? intent.end - position : batchBytesMax
  const all = await reader.read(position - lastBytes.length, lastBytes.length + askedBytes)
  const bytes = all.subarray(lastBytes.length)
  if (tail.readEnd?.position !== position + bytes.length) {
    tail.readEnd = { position: position + bytes.length, sinceMs: clock.monotonicMs() }
  }
  const hasMore = bytes.length === askedBytes
  const quietMs = askedMs - tail.readEnd.sinceMs
  const isClosed = !hasMore && quietMs >= closedAfterMs && tail.file?.isRotated !== false
  if (bytes.length === 0) return isClosed ? 'closed' : 'end'

  // Checked after the read, because the file may have been truncated and written again since the scan.
  const fingerprint = await reader.fingerprint()
  const isSame =
    fingerprint.startsWith(tail.fingerprint.slice(0, position + bytes.length)) &&
    byteText(all.subarray(0, lastBytes.length)) === lastBytes
  if (!isSame) return tail.file === undefined ? 'closed' : 'waiting'

  const isQuiet = !hasMore && (isFlushing || quietMs >= continuationMs)
  const length = isClosed || (intent && hasMore) ? bytes.length : completeLength(bytes, isQuiet)
  if (length === 0) return 'waiting'
  const end = position + length
  const atMs = intent?.atMs ?? Math.floor(clock.wallMs())
  const lines = linesOf(bytes.subarray(0, length), checkpoint, atMs)
  const before = { ...checkpoint, intent: intent ?? { end, atMs } }
  const after = {
    ...checkpoint,
    position: end,
    lastBytes: byteText(all.subarray(0, lastBytes.length + length).subarray(-lastBytesLength)),
    lastMs: lines.at(-1)?.orderMs ?? checkpoint.lastMs,
    intent: end < before.intent.end ? intent : undefined,
  }
  return { stream: checkpoint.stream, file: checkpoint.name, atMs, lines, before, after, hasMore }
}
