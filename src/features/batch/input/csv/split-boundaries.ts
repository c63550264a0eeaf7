/**
 * Split boundaries in CSV. A line that starts at a boundary may be inside a quoted field. The tasks on both sides parse the
 * preceding 256 KiB to synchronize with the quotes, so they agree on where the next record starts. The earlier task verifies
 * the boundary when it reaches it, and fails the job if it is wrong.
 */
import { latin1 } from '../../../../core/runtime/reading/encoding.ts'
import { lineBytesMax, nextLineStart } from '../../../../core/runtime/reading/lines.ts'
import { findLineStart, type TextFile } from '../text-file.ts'
import { Cursor, type Dialect } from './cursor.ts'

const lookBackBytes = 2 ** 18
const lookAheadBytes = 2 ** 14
/** Bounds the work for a file that is full of unclosed quotes. */
const unclosedMax = 16

/** Positions in text from `latin1` are positions in the bytes. */
const toByteDialect = ({ delimiter, hasEscapes }: Dialect): Dialect => ({
  delimiter: latin1(new TextEncoder().encode(delimiter)),
  isPadded: false,
  hasEscapes,
})

/** The position after the first `lines` lines. */
export async function positionAfter(file: TextFile, lines: number): Promise<number> {
  let position = 0
  for (let line = 0; line < lines; line++)
    position = await findLineStart(file.read, position + 1, file.sizeBytes)
  return position
}

/** Advances a boundary so that the first line starting at or after it also starts a record. */
export async function findRecordBoundary(
  file: TextFile,
  dialect: Dialect,
  dataStart: number,
  boundary: number,
): Promise<number> {
  if (boundary <= dataStart || boundary >= file.sizeBytes) return Math.max(boundary, dataStart)
  const from = Math.max(dataStart, boundary - lookBackBytes)
  for (let ahead = lookAheadBytes; ; ahead *= 8) {
    const bytes = await file.read(from, boundary - from + ahead)
    const isLast = from + bytes.length === file.sizeBytes || ahead >= lineBytesMax
    const text = latin1(bytes)
    const firstLine = from === dataStart ? 0 : nextLineStart(bytes)
    if (firstLine < 0 || firstLine > boundary - from) return boundary
    if (!text.includes('"') && nextLineStart(bytes, boundary - from) >= 0) return boundary
    const cursor = new Cursor(text, toByteDialect(dialect))
    cursor.position = firstLine
    const offset = findRecordStart(cursor, boundary - from, isLast)
    if (offset !== undefined) return from + offset
  }
}

/** @returns `undefined` if it takes more text to know. */
function findRecordStart(cursor: Cursor, boundary: number, isLast: boolean): number | undefined {
  for (let unclosed = 0; cursor.position < boundary;) {
    const status = cursor.next()
    if (status === 'record') continue
    if (status === 'open' && !isLast) return undefined
    if (cursor.lines > 1_000 || status === 'open') unclosed += 1
    if (unclosed > unclosedMax) return boundary
    cursor.skipLine()
  }
  return cursor.position < cursor.text.length || isLast ? cursor.position : undefined
}

/** Whether a quoted field that is open at `position` is closed properly after it. */
export async function closesAfter(
  file: TextFile,
  dialect: Dialect,
  position: number,
): Promise<boolean> {
  const text = `"${latin1(await file.read(position, lineBytesMax))}`
  return new Cursor(text, toByteDialect(dialect)).next() === 'record'
}
