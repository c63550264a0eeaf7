/**
 * Bytes to lines. Lines end in LF, CRLF or CR. The bytes are cut at line ends before they are decoded, so no character is
 * cut, and a line that cannot be read spoils no other. A line past the limit is reported at once and is never held in memory.
 */

import { CorruptDataError } from '../../errors/errors.ts'
import { concatBytes } from '../bytes.ts'
import { describeEncoding, type Encoding, isWide, strictDecode, utf8 } from './encoding.ts'

/** Stands in the place of exactly one line. */
export class UnreadableLine {
  readonly problem: 'length' | 'encoding'
  /** "the line is not UTF-8" */
  readonly reason: string

  constructor(problem: UnreadableLine['problem'], reason: string) {
    this.problem = problem
    this.reason = reason
  }
}

/** Whole lines with their line ends, or one that cannot be read. */
export type Line = string | UnreadableLine

export interface LineOptions {
  /** The file, for messages. */
  readonly name: string
  readonly encoding: Encoding
  /** Counted in UTF-8 for UTF-16. @defaultValue 8 MiB */
  readonly lineBytesMax?: number | undefined
}

/** Both methods throw `CorruptDataError` for damaged UTF-16. The caller may reuse `bytes` after `push`. */
export interface LineDecoder {
  push(bytes: Uint8Array): Line[]
  end(): Line[]
}

export const lineBytesMax: number = 2 ** 23
/** The records of so small a block die young, which makes collecting them cheap. */
export const blockBytes: number = 2 ** 15
const lineFeed = 10
const carriageReturn = 13

/** The lines of a text, without their line ends. A last line end begins no further line. */
export function splitLines(text: string): string[] {
  const lines = text.includes('\r') ? text.split(/\r\n?|\n/) : text.split('\n')
  if (lines.at(-1) === '') lines.pop()
  return lines
}

/** Gives blocks of whole lines with their line ends. A byte order mark at the start of a line is dropped. */
export function blockDecoder(options: LineOptions): LineDecoder {
  const { name, encoding } = options
  const bytesMax = options.lineBytesMax ?? lineBytesMax
  if (!isWide(encoding.name)) return narrowBlocks(encoding, bytesMax)
  const transcoder = utf8Transcoder(name, encoding)
  const blocks = narrowBlocks(utf8, bytesMax)
  return {
    push: (bytes) => blocks.push(transcoder.push(bytes)),
    end: () => blocks.push(transcoder.end()).concat(blocks.end()),
  }
}

/** The position after the first line end from `from` on, or -1. */
export function nextLineStart(bytes: Uint8Array, from = 0): number {
  for (let at = from; at < bytes.length; at++) {
    const byte = bytes[at]
    if (byte === lineFeed) return at + 1
    if (byte === carriageReturn) return bytes[at + 1] === lineFeed ? at + 2 : at + 1
  }
  return -1
}

/** For encodings in which a line end is one byte that occurs in no other character. */
function narrowBlocks(encoding: Encoding, bytesMax: number): LineDecoder {
  const decode = blockDecode(encoding)
  const step = Math.min(blockBytes, bytesMax)
  /**
   * The start of the line that has not ended yet. It is dropped once that line is too long, while `partialBytes` keeps
   * counting.
   */
  let partial: Uint8Array[] = []
  let partialBytes = 0
  /** A carriage return at the end of the bytes waits for its line feed. */
  let waiting: Uint8Array | undefined

  /**
   * Counts more bytes of the current line, and reports it when it passes the limit. @returns whether it is still within the
   * limit.
   */
  function extend(length: number, output: Line[]): boolean {
    if (partialBytes <= bytesMax && partialBytes + length > bytesMax) {
      const reason = `the line has more than ${bytesMax} bytes; expected at most that many`
      output.push(new UnreadableLine('length', reason))
      partial = []
    }
    partialBytes += length
    return partialBytes <= bytesMax
  }

  /** `bytes` is no longer than the limit, so only its first line, which continues `partial`, can be too long. */
  function split(bytes: Uint8Array, output: Line[]): void {
    const afterLastFeed = bytes.lastIndexOf(lineFeed) + 1
    const restStart = afterLastFeed + bytes.subarray(afterLastFeed).lastIndexOf(carriageReturn) + 1
    if (restStart > 0) {
      const secondStart = nextLineStart(bytes)
      const isPair =
        bytes[secondStart - 1] === lineFeed && bytes[secondStart - 2] === carriageReturn
      const firstFits = extend(secondStart - (isPair ? 2 : 1), output)
      decode(
        concatBytes([...partial, bytes.subarray(firstFits ? 0 : secondStart, restStart)]),
        output,
      )
      partial = []
      partialBytes = 0
    }
    const restFits = extend(bytes.length - restStart, output)
    if (restFits) partial.push(new Uint8Array(bytes.subarray(restStart)))
  }

  return {
    push(chunk) {
      const output: Line[] = []
      let bytes = waiting ? concatBytes([waiting, chunk]) : chunk
      waiting = bytes.at(-1) === carriageReturn ? Uint8Array.of(carriageReturn) : undefined
      if (waiting) bytes = bytes.subarray(0, -1)
      for (let at = 0, to = 0; at < bytes.length; at = to) {
        to = at + step
        if (bytes[to - 1] === carriageReturn && bytes[to] === lineFeed) to += 1
        split(bytes.subarray(at, to), output)
      }
      return output
    },
    end() {
      const output: Line[] = []
      if (waiting) split(waiting, output)
      const rest = concatBytes(partial)
      // Ctrl-Z, which `copy /a` of Windows appends.
      decode(rest.at(-1) === 0x1a ? rest.subarray(0, -1) : rest, output)
      return output
    },
  }
}

/** Decodes a block of lines at once. Only if that fails does it go line by line, to keep the good ones. */
function blockDecode(encoding: Encoding): (bytes: Uint8Array, output: Line[]) => void {
  const decode = strictDecode(encoding)
  const unreadable = new UnreadableLine('encoding', `the line is not ${describeEncoding(encoding)}`)
  // Concatenated files have a byte order mark at the start of each part.
  const stripMarks = (text: string) =>
    text.includes('\uFEFF') ? text.replace(/(?<=^|[\r\n])\uFEFF/g, '') : text
  return (bytes, output) => {
    if (bytes.length === 0) return
    const all = decode(bytes)
    if (all !== undefined) return void output.push(stripMarks(all))
    let text = ''
    for (let from = 0, to = 0; from < bytes.length; from = to) {
      to = nextLineStart(bytes, from)
      if (to < 0) to = bytes.length
      const line = decode(bytes.subarray(from, to))
      if (line === undefined) output.push(...(text ? [text] : []), unreadable)
      text = line === undefined ? '' : text + stripMarks(line)
    }
    if (text) output.push(text)
  }
}

/** Turns a stream into UTF-8. @throws {CorruptDataError} from both methods, with the line of the bad bytes. */
export function utf8Transcoder(
  name: string,
  encoding: Encoding,
): { push(bytes: Uint8Array): Uint8Array; end(): Uint8Array } {
  const strict = encoding.createDecoder({ fatal: true })
  // A fatal decoder does not say where it failed. This one marks the place with U+FFFD.
  const lenient = encoding.createDecoder({ fatal: false })
  const encoder = new TextEncoder()
  let line = 1
  function toUtf8(bytes: Uint8Array, stream: boolean): Uint8Array {
    const text = lenient.decode(bytes, { stream })
    try {
      strict.decode(bytes, { stream })
    } catch (cause) {
      line += countLineFeeds(text.slice(0, text.indexOf('\uFFFD')))
      throw new CorruptDataError(
        `${name}:${line}: the line is not ${describeEncoding(encoding)}; the file is damaged or cut off, or needs another value of the option encoding`,
        { cause, details: { file: name, line } },
      )
    }
    line += countLineFeeds(text)
    return encoder.encode(text)
  }
  return { push: (bytes) => toUtf8(bytes, true), end: () => toUtf8(new Uint8Array(), false) }
}

export function countLineFeeds(text: string): number {
  let count = 0
  for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) count += 1
  return count
}
