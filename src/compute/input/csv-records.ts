/**
 * The CSV reader: gives the records of a split, parsed by the user's csv-parse. Each split reads the header of its file.
 */
import { ConfigurationError, SchemaMismatchError } from '../../errors.ts'
import type { Disk } from '../../runtime/disk.ts'
import { BadRecord, type Batch } from './bad-record.ts'
import { type Line, lineBytesMax, linesOf } from './lines.ts'
import type { ReadAt, Split } from './splits.ts'

type Row = readonly string[] | BadRecord | undefined

export async function* csvRecords(disk: Disk, read: ReadAt, split: Split): AsyncGenerator<Batch> {
  const { delimiter = ',', multiline } = split.input
  const rowsOf = await rowParser(delimiter)
  let header: readonly string[] | undefined
  if (split.start > 0) {
    for await (const lines of linesOf(disk, read, { ...split, start: 0, end: 1 })) {
      header = headerOf(split, rowsOf(lines)[0])
    }
  }
  const batches = linesOf(disk, read, split)
  for await (const lines of multiline ? joinedInQuotes(batches, delimiter) : batches) {
    yield rowsOf(lines).map((row) => {
      if (header !== undefined) return recordOf(header, row)
      header = headerOf(split, row)
      return undefined
    })
  }
}

/** Inside `try`, so that bundlers treat the package as optional. */
async function loadCsvParse(): Promise<typeof import('csv-parse/sync')> {
  try {
    return await import('csv-parse/sync')
  } catch (cause) {
    throw new ConfigurationError(
      'csv() needs csv-parse: npm install csv-parse (version 5 or later)',
      { cause },
    )
  }
}

async function rowParser(delimiter: string): Promise<(lines: readonly Line[]) => Row[]> {
  const { parse } = await loadCsvParse()
  const options = { delimiter, record_delimiter: ['\r\n', '\n'] }

  /** A parser costs more than a line, so lines are parsed together, and halved until a bad one is alone. */
  function parsed(texts: readonly string[]): Row[] {
    try {
      const rows = parse(`${texts.join('\n')}\n`, options)
      if (rows.length === texts.length) return rows
    } catch (error) {
      const { code } = error as { readonly code?: string }
      const hint =
        code === 'CSV_QUOTE_NOT_CLOSED' ? '; line breaks in fields need multiline: true' : ''
      if (texts.length === 1) return [new BadRecord(`the line is not CSV (${code})${hint}`)]
    }
    if (texts.length <= 1) return texts.map(() => new BadRecord('the line is not one record'))
    const half = texts.length >> 1
    return parsed(texts.slice(0, half)).concat(parsed(texts.slice(half)))
  }

  const hasText = (line: Line): line is string =>
    typeof line === 'string' && line !== '' && line !== '\r'
  return (lines) => {
    const rows = parsed(lines.filter(hasText)).values()
    return lines.map((line) => {
      if (line instanceof BadRecord) return line
      return hasText(line) ? rows.next().value : undefined
    })
  }
}

/** A record of several lines stands in the place of its first, and empty lines in place of the others. */
async function* joinedInQuotes(
  batches: AsyncIterable<Line[]>,
  delimiter: string,
): AsyncGenerator<Line[]> {
  let open: Line[] = []
  let length = 0
  let isQuoted = false
  for await (const lines of batches) {
    const joined: Line[] = []
    for (const line of lines) {
      open.push(line)
      length += typeof line === 'string' ? line.length + 1 : 1
      if (typeof line === 'string') isQuoted = endsInQuotes(isQuoted ? `"${line}` : line, delimiter)
      if (isQuoted && length <= lineBytesMax) continue
      joined.push(open.find((part) => part instanceof BadRecord) ?? open.join('\n'))
      for (let more = 1; more < open.length; more++) joined.push('')
      open = []
      length = 0
      isQuoted = false
    }
    yield joined
  }
  yield open
}

/** A quote in the middle of a field opens nothing, so `5" disk` spoils only its own line. */
function endsInQuotes(line: string, delimiter: string): boolean {
  const parts = line.split('"')
  return (
    parts.length % 2 === 0 &&
    parts.every((part, index) => index % 2 === 1 || part === '' || part.endsWith(delimiter))
  )
}

function headerOf({ file }: Split, row: Row): readonly string[] {
  // A file whose lines end in a carriage return alone would be one long header, without records.
  const isHeader = Array.isArray(row) && !row.some((name) => /\r(?!\n)/.test(name))
  if (isHeader && new Set(row).size === row.length) return row
  throw new SchemaMismatchError(
    `${file.path}:1 is no header; expected a different name for each column, then a line feed`,
  )
}

function recordOf(header: readonly string[], row: Row): unknown {
  if (row === undefined || row instanceof BadRecord) return row
  if (row.length !== header.length)
    return new BadRecord(`the line has ${row.length} fields; expected ${header.length}`)
  const record: Record<string, string | undefined> = {}
  for (const [index, name] of header.entries()) record[name] = row[index]
  return record
}
