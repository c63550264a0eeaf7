/**
 * Line framing: reads the next batch of complete entries from a stream, so a stack trace is not cut.
 * A batch depends only on its checkpoint and the bytes of the file.
 */
import type { Clock } from '../../core/runtime/clock.ts'
import {
  describeEncoding,
  encodingOf,
  hasInterleavedNul,
} from '../../core/runtime/reading/encoding.ts'
import type { TimeZone } from '../../core/runtime/text/time-zone.ts'
import type { FileCheckpoint, Intent } from './checkpoints.ts'
import { beginAlike, beginningOf, fingerprintBytes, lastBytesLength } from './files/content.ts'
import { byteText, type FileReader } from './files/file-reader.ts'
import { type LogSource, serviceOf } from './files/sources.ts'
import type { Tail } from './files/tails.ts'
import {
  continuationMs,
  type Entry,
  type EntryRules,
  firstPendingPosition,
  type LineReader,
  lineReader,
  splitEntries,
  startsWithTimes,
} from './formats/entries.ts'
import { type ParsedLine, parseLine } from './line-parser.ts'
import { credibleTimes, orderTimes } from './line-times.ts'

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
  /** If it is not the name of the file. */
  readonly service?: string | undefined
  readonly atMs: number
  readonly lines: readonly CollectedLine[]
  /** What to save before the lines are sent, and after they are stored. */
  readonly before: FileCheckpoint
  readonly after: FileCheckpoint
  readonly hasMore: boolean
  /** Set if a line is not text in the `encoding` that it was read in. The first such line begins at `position`. */
  readonly garbled?: { readonly position: number; readonly encoding: string } | undefined
}

/** A longer line is split. */
export const batchBytesMax = 524_288
/** How long a rotated file must be unchanged to count as closed by its writer. */
const closedAfterMs = 5_000

export interface ReadOptions {
  readonly clock: Clock
  readonly zone: TimeZone | undefined
  readonly retainMs: number
  readonly source: LogSource | undefined
  /** A flush does not wait for a continuation. A `final` one does not wait for the last line end either. */
  readonly flush: 'none' | 'lines' | 'final'
}

/**
 * @param wait for nothing, for the end of the last `line`, or for the lines that may continue the last `entry`.
 * @returns the entries that are complete, and their length in bytes.
 */
function completeEntries(
  reader: LineReader,
  bytes: Uint8Array,
  wait: 'nothing' | 'line' | 'entry',
  rules: EntryRules,
): { readonly entries: readonly Entry[]; readonly length: number } {
  const ends = reader.ends(bytes)
  const whole = ends.at(-1) ?? 0
  const isUnfinished = whole < bytes.length
  const entries = splitEntries(
    reader,
    bytes,
    isUnfinished && wait !== 'entry' ? [...ends, bytes.length] : ends,
    rules,
  )
  if (wait === 'nothing' || (wait === 'line' && !isUnfinished))
    return { entries, length: bytes.length }
  const length = firstPendingPosition(entries, wait === 'entry') ?? whole
  if (length > 0 || bytes.length < batchBytesMax)
    return { entries: entries.filter(({ start }) => start < length), length }
  let end = bytes.length - reader.unit
  while (reader.unit === 1 && end > bytes.length - 4 && (bytes[end] as number) >> 6 === 2) end -= 1
  return completeEntries(reader, bytes.subarray(0, whole || end), 'nothing', rules)
}

function findGarbled(
  reader: LineReader,
  bytes: Uint8Array,
  entries: readonly Entry[],
): Entry | undefined {
  if (hasInterleavedNul(reader.decode(bytes.subarray(0, 256)))) return entries[0]
  // A program can also log U+FFFD itself.
  return entries.find(
    ({ raw, start, end }) => raw.includes('\uFFFD') && !reader.isValid(bytes.subarray(start, end)),
  )
}

function parseEntries(
  entries: readonly Entry[],
  checkpoint: FileCheckpoint,
  intent: Intent,
  zone: TimeZone | undefined,
): CollectedLine[] {
  const local = zone && { zone, nowMs: intent.atMs }
  const all = entries.map(({ raw }) => parseLine(raw, local))
  const times = credibleTimes(all, intent)
  const order = orderTimes(times, checkpoint.lastMs, intent)
  return entries.map(({ start, raw }, index) => {
    const parsed = all[index] as ParsedLine
    const isData = parsed.isTimeGuessed && times[index] === undefined
    return {
      raw,
      position: checkpoint.position + start,
      parsed: isData ? { ...parsed, atMs: undefined } : parsed,
      orderMs: order[index] as number,
    }
  })
}

/**
 * @returns without a batch: `waiting` for the rest of a line or for a scan, at the `end`, at the end of a `closed` file, or
 * that the open file was `overwritten` where no scan sees it.
 */
export async function readBatch(
  tail: Tail,
  reader: FileReader,
  { clock, zone, retainMs, source, flush }: ReadOptions,
): Promise<Batch | 'waiting' | 'end' | 'closed' | 'overwritten'> {
  const { checkpoint } = tail
  const { position, lastBytes, intent } = checkpoint
  const startedMs = clock.monotonicMs()
  const requestedBytes = intent ? intent.end - position : batchBytesMax
  const all = await reader.read(position - lastBytes.length, lastBytes.length + requestedBytes)
  const bytes = all.subarray(lastBytes.length)
  if (tail.readEnd?.position !== position + bytes.length) {
    tail.readEnd = { position: position + bytes.length, sinceMs: clock.monotonicMs() }
  }
  const hasMore = bytes.length === requestedBytes
  const quietMs = startedMs - tail.readEnd.sinceMs
  const file = tail.file?.id === reader.id ? tail.file : undefined
  const isClosed = !hasMore && quietMs >= closedAfterMs && file?.role !== 'followed'
  if (bytes.length === 0) return isClosed ? 'closed' : 'end'

  // Checked after the read, because the file may have been truncated and written again since the scan.
  const head = await reader.head()
  const isSame =
    head.length >= Math.min(fingerprintBytes, position + bytes.length) &&
    beginAlike(beginningOf(head), tail.beginning) &&
    byteText(all.subarray(0, lastBytes.length)) === lastBytes
  if (!isSame) return file === undefined ? 'overwritten' : 'waiting'

  const isQuiet = !hasMore && (flush !== 'none' || quietMs >= continuationMs)
  const isWhole = isClosed || (hasMore ? intent !== undefined : flush === 'final')
  const wait = isWhole ? 'nothing' : isQuiet ? 'line' : 'entry'
  const start = head.subarray(0, fingerprintBytes)
  const encoding = await encodingOf(start, source?.encoding)
  const text = lineReader(encoding)
  const isTimed = intent ? intent.evidence?.isTimed === true : startsWithTimes(text, start)
  const entryStart = intent && !intent.evidence ? undefined : source?.entryStart
  const { entries, length } = completeEntries(text, bytes, wait, { entryStart, isTimed })
  if (length === 0) return 'waiting'
  const end = position + length
  const atMs = intent?.atMs ?? Math.floor(clock.wallMs())
  const writtenMs = hasMore ? undefined : (file?.modifiedMs ?? 0)
  const evidence = { expiredMs: atMs - retainMs, newSinceMs: tail.newSinceMs, writtenMs, isTimed }
  const before = { ...checkpoint, intent: intent ?? { end, atMs, evidence } }
  const lines = parseEntries(entries, checkpoint, before.intent, zone)
  const after = {
    ...checkpoint,
    position: end,
    lastBytes: byteText(all.subarray(0, lastBytes.length + length).subarray(-lastBytesLength)),
    lastMs: lines.at(-1)?.orderMs ?? checkpoint.lastMs,
    intent: end < before.intent.end ? intent : undefined,
  }
  const origin = {
    stream: checkpoint.stream,
    file: tail.name,
    service: serviceOf(source, tail.name),
  }
  const bad = findGarbled(text, bytes, entries)
  const garbled = bad && { position: position + bad.start, encoding: describeEncoding(encoding) }
  return { ...origin, atMs, lines, before, after, hasMore, garbled }
}
