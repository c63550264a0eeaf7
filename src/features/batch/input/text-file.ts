/**
 * A text file of an input. Every task reads the start of the file, so all of them find the same encoding and layout. A line
 * belongs to the split in which it begins.
 */
import { SchemaMismatchError } from '../../../core/errors/errors.ts'
import type { Disk } from '../../../core/runtime/disk.ts'
import { decompress, detectContainer, peekHead } from '../../../core/runtime/reading/compression.ts'
import {
  byteOrderMark,
  encodingOf,
  hasInterleavedNul,
  headBytes,
  isWide,
  latin1,
  utf8,
} from '../../../core/runtime/reading/encoding.ts'
import {
  blockBytes,
  blockDecoder,
  type Line,
  lineBytesMax,
  nextLineStart,
  splitLines,
  type UnreadableLine,
  utf8Transcoder,
} from '../../../core/runtime/reading/lines.ts'
import { Ambiguity, BadRecord } from './bad-record.ts'
import type { ReadAt, Split } from './splits.ts'

export interface TextFile {
  readonly path: string
  readonly sizeBytes: number
  /** Reads the bytes as they are stored. */
  readonly read: ReadAt
  /** `false` if the file is compressed or in UTF-16, and so can be read only from its start. */
  readonly isSplittable: boolean
  /**
   * The content as UTF-8, without compression and byte order mark. Other encodings cannot be parsed as bytes: in GBK, the
   * second byte of a character can be a backslash.
   */
  bytes(pieceBytes?: number): AsyncGenerator<Uint8Array>
  /** What stands in the place of a record that cannot be read. */
  reject(line: UnreadableLine): BadRecord
  /** Blocks of the lines that begin from `start` to before `end`. All lines, if the file is not splittable. */
  blocks(start: number, end: number): AsyncGenerator<Line>
  /** The first lines, about 64 KiB and at least two. An unreadable line is empty here. */
  sample(): Promise<Sample>
}

export interface Sample {
  readonly text: string
  /** Whether the sample is the whole file. */
  readonly isWhole: boolean
  /** The first line that cannot be read. */
  readonly unreadable: (UnreadableLine & { readonly line: number }) | undefined
}

const readBytes = 2 ** 21

const encodingHint = "set the option encoding to that of the file, such as 'gbk' or 'windows-1252'"

/** @returns `undefined` if the first split reads the whole file, and this is another. */
export async function openText(
  disk: Disk,
  readStored: ReadAt,
  { file: { path, sizeBytes }, input, start }: Split,
): Promise<TextFile | undefined> {
  const stored = await readStored(0, headBytes)
  // The start of the file is needed several times, and is served from memory.
  const read: ReadAt = async (position, length) =>
    Math.min(position + length, sizeBytes) <= stored.length
      ? stored.subarray(position, position + length)
      : readStored(position, length)
  const isCompressed = detectContainer(stored) !== undefined
  if (isCompressed && start > 0) return undefined
  const content = (pieceBytes: number) =>
    decompress(readLines(read, 0, sizeBytes, pieceBytes), { name: path, disk })
  const head = isCompressed ? await readHead(content(headBytes)) : stored
  const encoding = await encodingOf(head, input.encoding)
  const mark = byteOrderMark(head)
  const isSplittable = !isCompressed && !isWide(encoding.name)
  if (!isSplittable && start > 0) return undefined
  if (input.encoding === undefined && mark === undefined) requireNoUtf16(path, head)
  if (!isWide(encoding.name)) requireNotBinary(path, head)

  async function* bytes(pieceBytes = readBytes): AsyncGenerator<Uint8Array> {
    const transcoder = encoding === utf8 ? undefined : utf8Transcoder(path, encoding)
    let markBytes = mark?.bytes.length ?? 0
    for await (const chunk of content(pieceBytes)) {
      const rest = chunk.subarray(markBytes)
      markBytes = 0
      yield transcoder?.push(rest) ?? rest
    }
    if (transcoder) yield transcoder.end()
  }

  function reject({ problem, reason }: UnreadableLine): BadRecord {
    if (problem === 'length') return new BadRecord(reason)
    if (input.encoding !== undefined) return new BadRecord(`${reason}; ${encodingHint}`)
    // In a file of another encoding, `skipMax` would drop every record that is not ASCII.
    const skipping = input.skipMax > 0 ? ", or to 'utf-8' for skipMax to skip damaged lines" : ''
    return new Ambiguity(`${reason}; ${encodingHint}${skipping}`)
  }

  async function* decode(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Line> {
    const decoder = blockDecoder({ name: path, encoding })
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += blockBytes)
        for (const block of decoder.push(chunk.subarray(at, at + blockBytes))) yield block
    }
    yield* decoder.end()
  }

  return {
    path,
    sizeBytes,
    read,
    isSplittable,
    bytes,
    reject,
    blocks: (from, to) =>
      decode(isSplittable ? readLines(read, from, to, readBytes) : content(readBytes)),
    sample: () => readSample(decode(content(headBytes))),
  }
}

async function readHead(chunks: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const { head, all } = await peekHead(chunks, headBytes)
  // A generator that has not started ignores `return`, and would not close its source.
  await all.next()
  await all.return(undefined)
  return head
}

function requireNoUtf16(path: string, head: Uint8Array): void {
  const start = latin1(head.subarray(0, 1_024))
  if (!hasInterleavedNul(start)) return
  throw new SchemaMismatchError(
    `${path}:1: the text has NUL between its characters; set the option encoding to 'utf-16le' or 'utf-16be', or to 'utf-8' if NUL is data`,
  )
}

function requireNotBinary(path: string, head: Uint8Array): void {
  const start = head.subarray(0, 1_024)
  // Not NUL, which pads fixed-width text, nor the separators 0x01 and 0x1c to 0x1f of Hive and ASCII.
  const controls = start.filter((byte) => (byte > 1 && byte < 9) || (byte > 13 && byte < 26))
  if (controls.length < Math.max(4, start.length / 40)) return
  throw new SchemaMismatchError(
    `${path} is binary, or compressed in an unknown format such as Brotli; expected text, plain or compressed with gzip or zstd`,
  )
}

/**
 * The sample ends with the first line that begins after `headBytes` and is not empty. So it does not depend on the
 * sizes of the blocks, and every task gets the same one.
 */
async function readSample(blocks: AsyncIterable<Line>): Promise<Sample> {
  let text = ''
  let unreadable: Sample['unreadable']
  const line = /(?<=^|[\r\n])[^\r\n]+/g
  for await (const block of blocks) {
    if (typeof block !== 'string') {
      unreadable ??= { ...block, line: splitLines(text).length + 1 }
      if (block.problem === 'length' || text.length > headBytes)
        return { text, isWhole: false, unreadable }
      text += '\r\n'
      continue
    }
    line.lastIndex = Math.max(0, headBytes - text.length)
    const isLast = line.test(block)
    text += isLast ? block.slice(0, line.lastIndex) : block
    if (isLast || text.length > 2 * lineBytesMax) return { text, isWhole: false, unreadable }
  }
  return { text, isWhole: true, unreadable }
}

/**
 * Reads, with read-ahead, from the first line that starts at or after `start` to the end of the last one that starts before
 * `end`.
 */
async function* readLines(
  read: ReadAt,
  start: number,
  end: number,
  pieceBytes: number,
): AsyncGenerator<Uint8Array> {
  let position = await findLineStart(read, start, end)
  // It reads a little beyond `end`, where the last line ends.
  const readNext = () => read(position, Math.min(pieceBytes, Math.abs(end - position) + 4_096))
  for (let next = position < end ? readNext() : undefined; next !== undefined;) {
    const bytes: Uint8Array = await next
    // Where the first line of the next split begins, or -1 if that is not in this piece.
    const last = nextLineStart(bytes, Math.max(0, end - 1 - position))
    position += bytes.length
    next = last < 0 && bytes.length > 0 ? readNext() : undefined
    next?.catch(() => {}) // the reader may stop before it asks for more
    yield last < 0 ? bytes : bytes.subarray(0, last)
  }
}

/** The first position from `from` on at which a line begins; `limit` or more if there is none before it. */
export async function findLineStart(read: ReadAt, from: number, limit: number): Promise<number> {
  if (from === 0) return 0
  for (let position = from - 1, length = 4_096; position < limit;) {
    const bytes = await read(position, length)
    const offset = nextLineStart(bytes)
    // The last byte is read again, because it may be the first half of CRLF.
    if (offset >= 0 && offset < length) return position + offset
    if (bytes.length < length) break
    position += length - 1
    length = Math.min(readBytes, length * 8)
  }
  return limit
}
