/**
 * Chunks: consecutive lines of one stream and one minute, stored as one document of the search port. The id, the body and the
 * indexed values are all stored formats.
 *
 * A line has the id `TIME-STREAM-POSITION`, where the position is its byte offset. Both numbers are subtracted from `largest`,
 * so ids sort the newest first. A chunk has the id of its last line, then the time of its first line and its number of lines by
 * level, joined by dots. So paging and counting need not fetch it.
 *
 * The body is a `Header` in JSON, and then the raw lines. The header has a `Row` for each line. These two lines are 5 ms apart:
 *
 *     ["web-1","/var/log/api.log","STREAM",[[1767225600000,0,1,7],[5,8,1,5]]]
 *     started
 *     ready
 */
import type { IndexedDocument } from '../../core/ports/search/search-store.ts'
import type { Batch, CollectedLine } from './batch-reader.ts'
import { type LogLevel, levels, processOf } from './line-parser.ts'
import { extractTerms, hashTerm } from './terms.ts'

export interface StoredLine {
  readonly id: string
  readonly orderMs: number
  readonly level: LogLevel
  readonly raw: string
  readonly machine: string
  readonly file: string
  readonly process: string
  readonly position: number
}

export interface ChunkSummary {
  readonly id: string
  readonly version: number
  readonly lastLineId: string
  readonly firstMs: number
  readonly lastMs: number
  /** In the order of `levels`. */
  readonly counts: readonly number[]
  /** If it came with the listing. */
  readonly body?: string | undefined
}

/** Time and position are deltas from the previous line. */
type Row = [laterMs: number, furtherBytes: number, level: number, length: number]
type Header = [machine: string, file: string, stream: string, rows: Row[], service?: string]
/** The three strings at the start of a header. */
const headerNames = /^\[(?:"(?:[^"\\]|\\.)*",){3}/

export const minuteMs = 60_000
export const hourMs = 3_600_000
export const dayMs = 86_400_000
/** A chunk ends with the line that crosses this size. */
const chunkBytes = 65_536
const largest = 9e14

export const descending = (value: number): string => String(largest - value)
export const timeOfId = (id: string): number => largest - Number(id.slice(0, 15))
export const isLineId = (id: string): boolean => /^\d{15}-\w{18}-\d{15}$/.test(id)
const lineId = (orderMs: number, stream: string, position: number): string =>
  `${descending(orderMs)}-${stream}-${descending(position)}`

/** Names the hour or the day of a moment. */
export const periodOf = (atMs: number, spanMs: number): string =>
  `${spanMs / hourMs}h${Math.floor(atMs / spanMs)}`

export function toChunks(batch: Batch, machine: string): IndexedDocument[] {
  const groups: CollectedLine[][] = []
  let end = { position: 0, orderMs: 0 }
  for (const line of batch.lines) {
    const { position, orderMs } = line
    if (position >= end.position || orderMs >= end.orderMs) {
      groups.push([])
      end = { position: position + chunkBytes, orderMs: orderMs - (orderMs % minuteMs) + minuteMs }
    }
    groups.at(-1)?.push(line)
  }
  return groups.map((lines) => toChunk({ ...batch, lines }, machine))
}

function toChunk({ lines, stream, file, service, atMs }: Batch, machine: string): IndexedDocument {
  let last = { orderMs: 0, position: 0 }
  const rows = lines.map((line): Row => {
    const { orderMs, position } = last
    last = line
    const level = levels.indexOf(line.parsed.level)
    return [line.orderMs - orderMs, line.position - position, level, line.raw.length]
  })
  const counts = levels.map((_, level) => rows.filter((row) => row[2] === level).length)
  const texts = lines.map(({ raw }) => raw)
  const header: Header = [machine, file, stream, rows]
  if (service !== undefined) header.push(service)
  return {
    id: [lineId(last.orderMs, stream, last.position), lines[0]?.orderMs, ...counts].join('.'),
    version: atMs * 1_000,
    body: [JSON.stringify(header), ...texts].join('\n'),
    // Values, unlike words, are not ranked: the engine keeps no statistics of them, and hits come in the order of their ids.
    words: [],
    values: {
      w: extractTerms(texts),
      level: levels.filter((_, level) => counts[level] !== 0),
      process: [...new Set([processOf(file), service ?? []].flat().map((name) => hashTerm(name)))],
      period: [periodOf(last.orderMs, hourMs), periodOf(last.orderMs, dayMs)],
    },
  }
}

export function toChunkSummary({
  id,
  version,
  body,
}: Pick<ChunkSummary, 'id' | 'version' | 'body'>): ChunkSummary {
  const [lastLineId = '', ...numbers] = id.split('.')
  const [firstMs = 0, ...counts] = numbers.map(Number)
  return { id, version, lastLineId, firstMs, lastMs: timeOfId(id), counts, body }
}

/** Reads the rows of a header one number at a time, which is several times as fast as `JSON.parse`. */
function numberReader(body: string, start: number): () => number {
  let at = start
  return () => {
    let code = body.charCodeAt(at)
    while (code < 48 || code > 57) code = body.charCodeAt(++at)
    const sign = body.charCodeAt(at - 1) === 45 ? -1 : 1
    let value = 0
    for (; code >= 48 && code <= 57; code = body.charCodeAt(++at)) value = value * 10 + (code - 48)
    return sign * value
  }
}

/**
 * Returns the lines, oldest first. It reads the header without parsing its rows as JSON.
 * @param trace in lower case. Lines that do not contain it are left out.
 */
export function parseChunk(body: string, trace = ''): StoredLine[] {
  let end = body.indexOf('\n')
  const [names = ''] = headerNames.exec(body) ?? []
  const [machine, file, stream]: Header = JSON.parse(`${names}[]]`)
  // Only a header with a service ends in `"]`. The service then follows the `]],` that closes the rows.
  const service =
    body[end - 2] === '"' ? body.slice(body.indexOf(']],', names.length) + 3, end - 1) : ''
  const process: string = service === '' ? processOf(file) : JSON.parse(service)
  const next = numberReader(body, names.length)
  // Offsets in `folded` must be those in `body`. U+0130 is the one letter whose lower case is longer.
  const folded = trace === '' ? body : body.replaceAll('\u0130', 'i').toLowerCase()
  const lines: StoredLine[] = []
  let orderMs = 0
  let position = 0
  // `end` is the line break before the next line, and `matchAt` the next match from there. An empty trace matches every line.
  // The rows of skipped lines are read too, because they hold deltas.
  for (let matchAt = folded.indexOf(trace, end); matchAt >= 0 && end < body.length;) {
    orderMs += next()
    position += next()
    const level = levels[next()] as LogLevel
    const start = end + 1
    end = start + next()
    if (matchAt >= end) continue
    const id = lineId(orderMs, stream, position)
    lines.push({
      id,
      orderMs,
      level,
      raw: body.slice(start, end),
      machine,
      file,
      process,
      position,
    })
    matchAt = folded.indexOf(trace, end)
  }
  return lines
}
