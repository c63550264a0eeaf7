/**
 * Line framing: reads the next batch of complete entries from a stream. An entry is a line with the lines that continue
 * it, such as a stack trace, so the last entry of a file waits until the file has been quiet for a moment.
 *
 * A batch must be repeatable after a crash. Whatever it depends on besides the file's bytes, such as its end and the
 * time, is therefore kept in the checkpoint's `intent`. If the checkpoint has an intent, that is used in place of the
 * present facts.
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

/** What the last bytes of a read wait for: nothing, the end of their `line`, or the lines that may continue their `entry`. */
type Wait = 'nothing' | 'line' | 'entry'

/** Returns the entries that are complete, and their length in bytes. */
function completeEntries(
  reader: LineReader,
  bytes: Uint8Array,
  wait: Wait,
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
  // One entry fills the whole batch, so it is cut: at its last line end, or else between two characters.
  const cut = whole || lastCharacterStart(reader, bytes)
  return completeEntries(reader, bytes.subarray(0, cut), 'nothing', rules)
}

function lastCharacterStart({ unit }: LineReader, bytes: Uint8Array): number {
  let start = bytes.length - unit
  if (unit > 1) return start
  // A character of UTF-8 has up to three continuation bytes, which begin with the bits 10.
  while (start > bytes.length - 4 && (bytes[start] as number) >> 6 === 2) start -= 1
  return start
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
    // A guessed time that is not credible is data of the program, and not the time of the line.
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
  // The bytes before the position are read too, to verify that this is still the same content.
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
  // Nothing can continue these bytes if the file is closed, if they are exactly those of the intent, or in the final
  // flush.
  const isWhole = isClosed || (hasMore ? intent !== undefined : flush === 'final')
  let wait: Wait = isQuiet ? 'line' : 'entry'
  if (isWhole) wait = 'nothing'
  const start = head.subarray(0, fingerprintBytes)
  const encoding = await encodingOf(start, source?.encoding)
  const text = lineReader(encoding)
  const isTimed = intent ? intent.evidence?.isTimed === true : startsWithTimes(text, start)
  // An intent without evidence is from release 0.5, which had no `entryStart`.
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
    // A shorter copy of the file may have only a part of the intended batch.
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
