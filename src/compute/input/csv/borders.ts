/**
 * Split boundaries in CSV. A line that starts at a boundary may be inside a quoted field. The tasks on both sides parse the
 * preceding 256 KiB to synchronize with the quotes, so they agree on where the next record starts. The earlier task verifies
 * the boundary when it reaches it, and fails the job if it is wrong.
 */
import { latin1 } from '../../../runtime/reading/encoding.ts'
import { lineBytesMax, nextLineStart } from '../../../runtime/reading/lines.ts'
import { lineStart, type TextFile } from '../text-file.ts'
import { Cursor, type Dialect } from './cursor.ts'

const lookBackBytes = 2 ** 18
const lookAheadBytes = 2 ** 14
/** Bounds the work for a file that is full of unclosed quotes. */
const unclosedMax = 16

/** Positions in text from `latin1` are positions in the bytes. */
const inBytes = ({ delimiter }: Dialect): Dialect => ({
  delimiter: latin1(new TextEncoder().encode(delimiter)),
  isPadded: false,
})

/** The position after the first `lines` lines. */
export async function positionAfter(file: TextFile, lines: number): Promise<number> {
  let position = 0
  for (let line = 0; line < lines; line++)
    position = await lineStart(file.read, position + 1, file.sizeBytes)
  return position
}

/** Advances a boundary so that the first line starting at or after it also starts a record. */
export async function recordBorder(
  file: TextFile,
  dialect: Dialect,
  dataStart: number,
  border: number,
): Promise<number> {
  if (border <= dataStart || border >= file.sizeBytes) return Math.max(border, dataStart)
  const from = Math.max(dataStart, border - lookBackBytes)
  for (let ahead = lookAheadBytes; ; ahead *= 8) {
    const bytes = await file.read(from, border - from + ahead)
    const isLast = from + bytes.length === file.sizeBytes || ahead >= lineBytesMax
    const text = latin1(bytes)
    const firstLine = from === dataStart ? 0 : nextLineStart(bytes)
    if (firstLine < 0 || firstLine > border - from) return border
    if (!text.includes('"') && nextLineStart(bytes, border - from) >= 0) return border
    const cursor = new Cursor(text, inBytes(dialect))
    cursor.position = firstLine
    const found = recordStart(cursor, border - from, isLast)
    if (found !== undefined) return from + found
  }
}

/** @returns `undefined` if it takes more text to know. */
function recordStart(cursor: Cursor, border: number, isLast: boolean): number | undefined {
  for (let unclosed = 0; cursor.position < border; ) {
    const found = cursor.next()
    if (found === 'record') continue
    if (found === 'open' && !isLast) return undefined
    if (cursor.lines > 1_000 || found === 'open') unclosed += 1
    if (unclosed > unclosedMax) return border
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
  return new Cursor(text, inBytes(dialect)).next() === 'record'
}
