/**
 * Cuts text into records and fields, as RFC 4180 says. As in spreadsheets, a quote inside an unquoted field is a character
 * (`5" disk`), and spaces around a quoted field are ignored. The same code finds split borders, so both always agree.
 */

export interface Dialect {
  readonly delimiter: string
  /** Unquoted fields are trimmed, because the file has spaces after its separators. */
  readonly isPadded: boolean
  /** In a quoted field, a backslash escapes a quote, a line break or itself. */
  readonly hasEscapes: boolean
}

/** For the errors of a file whose quotes are wrong. */
export const escapeHint = `if the file has \\" for a quote, as from Spark or MySQL, set escape: '\\\\'`

/** `open`: the text ends inside quotes. `malformed`: text follows a closing quote. */
export type ParseStatus = 'record' | 'open' | 'malformed'

/** A record with this many fields may have more, which are not kept. */
export const columnsMax = 20_000

const quote = 34
const space = 32
const backslash = 92
const escapeSequence = /\\(["\\\r\n])|"(")/g

/** A class, because V8 reads its fields faster than the variables of a closure. */
export class Cursor {
  /** Where the next record begins. */
  position = 0
  /** The first `count` belong to the last record. */
  readonly fields: string[] = []
  count = 0
  /** How many lines the last record has. */
  lines = 1
  readonly text: string
  private readonly delimiter: string
  private readonly isPadded: boolean
  private readonly hasEscapes: boolean
  // The next occurrence of each, or the length of the text. They are searched again only once they are passed.
  private nextDelimiter = -1
  private nextFeed = -1
  private nextReturn = -1

  constructor(text: string, { delimiter, isPadded, hasEscapes }: Dialect) {
    this.text = text
    this.delimiter = delimiter
    this.isPadded = isPadded
    this.hasEscapes = hasEscapes
  }

  /** Parses the record at `position`, and advances only if it is complete and well formed. */
  next(): ParseStatus {
    const { text, delimiter, fields } = this
    let at = this.position
    let lineEnd = this.lineEnd(at)
    let count = 0
    this.lines = 1
    for (;;) {
      const first = at < lineEnd ? text.charCodeAt(at) : 0
      const opening = first === space ? this.afterSpaces(at) : at
      let end: number
      if (first === quote || (opening > at && text.charCodeAt(opening) === quote)) {
        // A quoted field may hold line breaks, which move the end of the record.
        const closing = this.readQuoted(opening, count++)
        if (closing < 0) return this.rewind('open')
        for (; lineEnd < closing; this.lines++) lineEnd = this.lineEnd(this.after(lineEnd))
        end = this.afterSpaces(closing + 1)
        if (end < lineEnd && !text.startsWith(delimiter, end)) return this.rewind('malformed')
      } else {
        if (this.nextDelimiter < at) this.nextDelimiter = this.find(delimiter, at)
        end = this.nextDelimiter < lineEnd ? this.nextDelimiter : lineEnd
        fields[count++] = this.isPadded ? text.slice(at, end).trim() : text.slice(at, end)
      }
      if (count > columnsMax) count = columnsMax
      if (end === lineEnd) break
      at = end + delimiter.length
    }
    this.count = count
    this.position = this.after(lineEnd)
    return 'record'
  }

  /** Moves past one line, whatever it holds. */
  skipLine(): void {
    this.position = this.after(this.lineEnd(this.position))
  }

  /** The cached positions may lie beyond occurrences that a second reading of the record needs, so they are dropped. */
  private rewind(status: ParseStatus): ParseStatus {
    this.nextDelimiter = -1
    this.nextFeed = -1
    if (this.lines > 1) this.nextReturn = -1
    return status
  }

  /** Stores the field that opens at `opening`. @returns the position of its closing quote, or -1. */
  private readQuoted(opening: number, index: number): number {
    if (this.hasEscapes) return this.readEscaped(opening, index)
    const { text } = this
    let closing = text.indexOf('"', opening + 1)
    const first = closing
    while (closing >= 0 && closing + 1 < text.length && text.charCodeAt(closing + 1) === quote)
      closing = text.indexOf('"', closing + 2)
    if (closing < 0) return -1
    const field = text.slice(opening + 1, closing)
    this.fields[index] = closing === first ? field : field.replaceAll('""', '"')
    return closing
  }

  /** Like `readQuoted`. A quote after an odd number of backslashes is escaped. */
  private readEscaped(opening: number, index: number): number {
    const { text } = this
    for (let at = text.indexOf('"', opening + 1); at >= 0; at = text.indexOf('"', at + 1)) {
      let backslashes = 0
      while (text.charCodeAt(at - backslashes - 1) === backslash) backslashes++
      if (backslashes % 2 === 1) continue
      if (text.charCodeAt(at + 1) === quote) at++
      else {
        this.fields[index] = text.slice(opening + 1, at).replace(escapeSequence, '$1$2')
        return at
      }
    }
    return -1
  }

  private afterSpaces(from: number): number {
    const { text, delimiter } = this
    let at = from
    while (at < text.length && text.charCodeAt(at) === space && !text.startsWith(delimiter, at))
      at++
    return at
  }

  private find(sought: string, from: number): number {
    const index = this.text.indexOf(sought, from)
    return index < 0 ? this.text.length : index
  }

  private lineEnd(from: number): number {
    if (this.nextFeed < from) this.nextFeed = this.find('\n', from)
    if (this.nextReturn < from) this.nextReturn = this.find('\r', from)
    return this.nextFeed < this.nextReturn ? this.nextFeed : this.nextReturn
  }

  /** The start of the next line. CRLF is one line end. */
  private after(lineEnd: number): number {
    if (lineEnd === this.text.length) return lineEnd
    const isPair = lineEnd === this.nextReturn && lineEnd + 1 === this.nextFeed
    return isPair && this.nextFeed < this.text.length ? lineEnd + 2 : lineEnd + 1
  }
}
