/** The rows in the gaps of a statement. They are parsed at each use, a cell at a time, and nothing of them is kept. */
import { firstFrom, type List, lazyList } from '../list.ts'
import type { Lexer, Token } from '../syntax/tokens.ts'
import type { Item, Parameter, Row } from '../syntax/tree.ts'
import { cellsStart, type Gap } from './gaps.ts'
import { plainTokenEnd, skipSpaces } from './scanner.ts'

export interface GapContext {
  readonly text: string
  readonly isPostgres: boolean
  readonly lexer: Lexer
  /** Those of the whole statement. */
  readonly parameters: Parameter[]
  parseCell(tokens: readonly Token[]): Item
}

/** Where the comma or parenthesis after a cell is. */
function cellEnd({ text, isPostgres }: GapContext, start: number): number {
  let depth = 0
  for (let at = skipSpaces(text, start); ;) {
    const first = text[at]
    if (depth === 0 && (first === ',' || first === ')')) return at
    if (first === '(' || first === '[') depth++
    if (first === ')' || first === ']') depth--
    at = skipSpaces(text, plainTokenEnd(text, at, isPostgres))
  }
}

function parseCell(context: GapContext, from: number, to: number): Item {
  const { text, isPostgres, lexer, parameters } = context
  const tokens: Token[] = []
  for (let start = skipSpaces(text, from); start < to;) {
    const end = plainTokenEnd(text, start, isPostgres)
    const token = lexer.tokenOf(text, { start, end }, tokens.at(-1))
    const isPositional = token.type === 'parameter' && !isPostgres
    tokens.push(isPositional ? { ...token, value: String(firstFrom(parameters, start)) } : token)
    start = skipSpaces(text, end)
  }
  return context.parseCell(tokens)
}

class LazyRow implements Row {
  readonly start: number
  readonly end: number
  readonly #context: GapContext

  constructor(context: GapContext, start: number, end: number) {
    this.start = start
    this.end = end
    this.#context = context
  }

  get cells(): List<Item> {
    const context = this.#context
    const first = cellsStart(context.text, this.start, context.isPostgres)
    const starts = [first]
    const isEmpty = skipSpaces(context.text, first) === this.end - 1
    for (let at = first; at < this.end && !isEmpty; starts.push(at)) at = cellEnd(context, at) + 1
    return lazyList(starts.length - 1, (at) =>
      parseCell(context, starts[at] as number, (starts[at + 1] as number) - 1),
    )
  }
}

/** Also adds the parameters of the gap to those of the statement. */
export function readGap(context: GapContext, { bounds, parameters }: Gap): List<Row> {
  for (let at = 0; at < parameters.length; at += 2) {
    const start = parameters[at] as number
    const end = parameters[at + 1] as number
    const index = context.isPostgres
      ? Number(context.text.slice(start + 1, end)) - 1
      : context.parameters.length
    context.parameters.push({ kind: 'parameter', index, start, end })
  }
  return rowsWithin(context, bounds)
}

const rowsWithin = (context: GapContext, bounds: Uint32Array): List<Row> =>
  lazyList(
    bounds.length / 2,
    (at) => new LazyRow(context, bounds[2 * at] as number, bounds[2 * at + 1] as number),
  )
