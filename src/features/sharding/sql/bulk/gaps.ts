/**
 * Finds the rows of a long INSERT that the parser need not see. A row is left out if each of its cells differs only in literals and
 * parameters from that cell of a row that stays. It then has no other grammar, function or name than the tree shows.
 *
 *     VALUES (1, 'a', now()), (2, 'b', now()), (3, NULL, now()), (4, 'd', now()), (5, 'e', now())
 *       → VALUES (1, 'a', now()), (3, NULL, now()), (5, 'e', now())
 *
 * A *gap* is a run of rows that are left out, and `lazy-rows.ts` reads them on demand. Cells are compared by their *shape*, which
 * is their tokens with each literal and parameter reduced to its kind. So `1` and `-25` have one shape, and `NULL` has another. A
 * row stays if one of its cells has a shape that is new for its position, or if it has a token that is not *plain*
 * (`scanner.ts`). The first and the last row always stay.
 *
 * This scan does not know the grammar. `parser.ts` confirms that each gap follows a row of an INSERT, or else parses the whole
 * text.
 */
import type { Span } from '../syntax/tree.ts'
import { matchEnd, plainTokenEnd, roughTokenEnd, skipSpaces } from './scanner.ts'

/** From the end of a row that stays to the end of the last one that is left out. */
export interface Gap extends Span {
  /** The offsets in the text at which each row starts and ends, in pairs. */
  readonly bounds: Uint32Array
  /** The same for each parameter in these rows. */
  readonly parameters: Uint32Array
}

export interface Outline {
  readonly gaps: readonly Gap[]
  /** About how many tokens are outside of the gaps. */
  readonly tokenCount: number
  readonly semicolonCount: number
}

/** Takes a quarter of the memory that a growing array does. */
class Offsets {
  length = 0
  #items = new Uint32Array(64)

  push(start: number, end: number): void {
    if (this.length === this.#items.length) {
      const larger = new Uint32Array(2 * this.length)
      larger.set(this.#items)
      this.#items = larger
    }
    this.#items[this.length++] = start
    this.#items[this.length++] = end
  }

  /** Empties the list, and returns the pairs that end by this offset. */
  takeUntil(end: number): Uint32Array {
    let count = this.length
    while (count > 0 && (this.#items[count - 1] as number) > end) count -= 2
    this.length = 0
    return this.#items.slice(0, count)
  }
}

/** These two bound the memory for one row. A table of MySQL has at most 4,096 columns. */
const cellsMax = 4_096
const shapeLengthMax = 65_536

const valuesKeyword = /values?\b/iy
const mysqlOpening = /(?:row\s*)?\(/iy
const lineComment = /-- [^\n\r]*\r?\n/y
const isDigit = (character: string | undefined = ''): boolean =>
  character >= '0' && character <= '9'

/** Where the first cell starts, or -1 if no row starts here. */
export function cellsStart(text: string, start: number, isPostgres: boolean): number {
  if (text[start] === '(') return start + 1
  return isPostgres ? -1 : matchEnd(mysqlOpening, text, start)
}

class Outliner implements Outline {
  readonly gaps: Gap[] = []
  tokenCount = 0
  semicolonCount = 0
  readonly #text: string
  readonly #isPostgres: boolean
  /** The rows since the last one that stays, which form the open gap. */
  readonly #bounds = new Offsets()
  /** The parameters in those rows, and in the row that is being read. */
  readonly #parameters = new Offsets()
  /** For each position in a row, the shapes of the cells that stay. A shape ends with its comma or the row's parenthesis. */
  #shapes: Set<string>[] = []
  #hasNewShape = false

  constructor(text: string, isPostgres: boolean) {
    this.#text = text
    this.#isPostgres = isPostgres
  }

  /** Finds the VALUES of each INSERT, and reads its rows. It stops once more than `tokensMax` tokens would stay. */
  readText(tokensMax: number): void {
    const text = this.#text
    let isInsert = false
    let previous = ''
    for (let at = skipSpaces(text, 0); at < text.length && this.tokenCount <= tokensMax;) {
      let end = roughTokenEnd(text, at, this.#isPostgres)
      this.tokenCount++
      const word = end - at < 8 ? text.slice(at, end).toLowerCase() : ''
      if (word === ';') this.semicolonCount++
      if (word === 'insert' || word === 'replace') isInsert = true
      if (word === ';' || word === 'select') isInsert = false
      // After a parenthesis, the word is a column named `value` or begins a nested query.
      if (isInsert && previous !== '(' && matchEnd(valuesKeyword, text, at) === end) {
        end = this.#readRows(end, tokensMax)
        isInsert = false
      }
      previous = word
      at = skipSpaces(text, end)
    }
  }

  /** @returns where the list ends. */
  #readRows(from: number, tokensMax: number): number {
    const text = this.#text
    this.#shapes = []
    // These are the ends of three rows: the last that stays, the one before the last that was read, and the last that was read.
    let keptEnd = from
    let previousEnd = from
    let lastEnd = from
    for (let start = this.#skipBlanks(from); this.tokenCount <= tokensMax;) {
      const inside = cellsStart(text, start, this.#isPostgres)
      if (inside < 0) break
      let end = this.#readPlainRow(inside)
      if (end > 0 && !this.#hasNewShape) this.#bounds.push(start, end)
      else {
        // This row stays, so the open gap ends before it. The row is read again to count its tokens.
        this.#closeGap(keptEnd, lastEnd)
        end = this.#skipRow(inside)
        keptEnd = end
      }
      previousEnd = lastEnd
      lastEnd = end
      const next = this.#skipBlanks(end)
      if (text[next] !== ',') break
      start = this.#skipBlanks(next + 1)
    }
    // The last row stays, so the clauses end where they do in the whole text.
    this.#closeGap(keptEnd, previousEnd)
    return lastEnd
  }

  #closeGap(start: number, end: number): void {
    const parameters = this.#parameters.takeUntil(end)
    const bounds = this.#bounds.takeUntil(end)
    if (bounds.length > 0) this.gaps.push({ start, end, bounds, parameters })
  }

  #skipBlanks(from: number): number {
    for (let at = from; ;) {
      at = skipSpaces(this.#text, at)
      const end = this.#text[at] === '-' ? matchEnd(lineComment, this.#text, at) : -1
      if (end < 0) return at
      at = end
    }
  }

  #skipRow(inside: number): number {
    const text = this.#text
    let end = inside
    for (let depth = 1; depth > 0 && end < text.length; this.tokenCount++) {
      const start = skipSpaces(text, end)
      if (text[start] === '(') depth++
      if (text[start] === ')') depth--
      end = roughTokenEnd(text, start, this.#isPostgres)
    }
    return end
  }

  /** Notes the shapes of its cells. @returns its end, or -1 if it has a token that is not plain. */
  #readPlainRow(inside: number): number {
    const text = this.#text
    this.#hasNewShape = false
    // `closers` has the brackets that are open inside the current cell, so a comma ends the cell only if there is none.
    const closers: string[] = []
    let shape = ''
    let position = 0
    let startsValue = true
    for (let end = inside; ;) {
      const start = skipSpaces(text, end)
      end = plainTokenEnd(text, start, this.#isPostgres)
      if (end < 0 || shape.length > shapeLengthMax || position > cellsMax) return -1
      const first = text[start] as string
      // The sign of a number is left out of the shape. Otherwise each array of signed numbers would have a shape of its own.
      if (first === '-' && startsValue && isDigit(text[end])) continue
      if (first === '?' || first === '$') this.#parameters.push(start, end)
      shape += this.#shapeOf(start, end)
      startsValue = first === ',' || first === '(' || first === '['
      if (closers.length === 0 && (first === ',' || first === ')')) {
        this.#noteShape(position++, shape)
        if (first === ')') return end
        shape = ''
      } else if (first === '(' || first === '[') closers.push(first === '(' ? ')' : ']')
      else if (first === ')' || first === ']') {
        const expected = closers.pop()
        if (first !== expected) return -1
      }
    }
  }

  /**
   * `0` for a number, `x` for a hexadecimal one, and the first character for a string, a parameter, a comma or a parenthesis. Any
   * other token keeps its text, so another name or operator is another shape.
   */
  #shapeOf(start: number, end: number): string {
    const text = this.#text
    const first = text[start] as string
    if (isDigit(first)) return text[start + 1]?.toLowerCase() === 'x' ? 'x' : '0'
    if (first === '"' && !this.#isPostgres) return "'"
    if ("'$?,()".includes(first) || text[end - 1] === "'") return first
    return `<${text.slice(start, end)}>`
  }

  #noteShape(position: number, shape: string): void {
    this.#shapes[position] ??= new Set()
    const known = this.#shapes[position]
    if (known.has(shape)) return
    known.add(shape)
    this.#hasNewShape = true
  }
}

export function outlineOf(text: string, isPostgres: boolean, tokensMax: number): Outline {
  const outliner = new Outliner(text, isPostgres)
  outliner.readText(tokensMax)
  return outliner
}
