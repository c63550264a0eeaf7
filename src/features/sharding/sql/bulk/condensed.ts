/** Tokenizes a text without its gaps, and gives the tokens their places in the whole text. */
import { type Lexer, movedToken, type Token, type TokenizedStatement } from '../syntax/tokens.ts'
import type { Gap } from './gaps.ts'

export interface CondensedStatement extends TokenizedStatement {
  /** By their starts. Their offsets count from `offset`, as those of the tokens do. */
  readonly gaps: ReadonlyMap<number, Gap>
}

function replaceGaps(text: string, gaps: readonly Gap[], filler: string): string {
  const parts = gaps.map(
    ({ start, end }, at) => text.slice(gaps[at - 1]?.end ?? 0, start) + filler.repeat(end - start),
  )
  return parts.join('') + text.slice(gaps.at(-1)?.end ?? 0)
}

function movedBack(gap: Gap, distance: number): Gap {
  if (distance === 0) return gap
  const move = (offset: number) => offset - distance
  const { start, end, bounds, parameters } = gap
  return {
    start: move(start),
    end: move(end),
    bounds: bounds.map(move),
    parameters: parameters.map(move),
  }
}

function tokenizeWithout(lexer: Lexer, text: string, gaps: readonly Gap[]) {
  try {
    return lexer.tokenize(replaceGaps(text, gaps, ''))
  } catch (error) {
    // This throws the same error, with its position in the whole text.
    lexer.tokenize(replaceGaps(text, gaps, ' '))
    throw error
  }
}

export function tokenizeCondensed(
  lexer: Lexer,
  text: string,
  gaps: readonly Gap[],
): CondensedStatement[] {
  let passed = 0
  let removed = 0
  return tokenizeWithout(lexer, text, gaps).map((statement) => {
    const { offset: condensedOffset = 0 } = statement
    const offset = condensedOffset + removed
    const own = new Map<number, Gap>()
    let parameterCount = 0
    const tokens = statement.tokens.map((token): Token => {
      const gap = gaps[passed]
      if (gap && condensedOffset + token.start + removed >= gap.start) {
        own.set(gap.start - offset, movedBack(gap, offset))
        parameterCount += gap.parameters.length / 2
        removed += gap.end - gap.start
        passed++
      }
      const shift = condensedOffset + removed - offset
      if (shift === 0) return token
      const moved = movedToken(token, shift)
      const isPositional = token.type === 'parameter' && text[offset + moved.start] === '?'
      return isPositional
        ? { ...moved, value: String(Number(token.value) + parameterCount) }
        : moved
    })
    return { text: text.slice(offset, offset + (tokens.at(-1)?.end ?? 0)), tokens, gaps: own }
  })
}
