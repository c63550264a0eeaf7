/**
 * Finds values in a text as whole tokens. What continues a token depends on the value: a dot continues an email address and a
 * number, but not a name.
 */

/** Scripts that put no space between words, or between a name and its particle. */
const spaceless = ['Han', 'Hiragana', 'Katakana', 'Hangul', 'Thai', 'Lao', 'Khmer', 'Myanmar']
  .map((script) => `\\p{sc=${script}}`)
  .join('')
const word = `[[\\p{L}\\p{N}\\p{M}]--[${spaceless}ー]]`
const isWord = new RegExp(`^${word}$`, 'v')

interface Boundaries {
  /** What must not precede and follow a value, as patterns. */
  readonly before: readonly string[]
  readonly after: readonly string[]
  readonly ignoresCase?: true
}

const emailBoundaries: Boundaries = {
  before: [word, '_', `${word}[.+'\\-]`],
  after: [word, `\\.${word}`, '-[a-z\\d\\-]+\\.[a-z]'],
  ignoresCase: true,
}

function boundariesOf(value: string): Boundaries {
  if (/^[^\s@]+@[^\s@]+\.[^\s@]+$/.test(value)) return emailBoundaries
  const characters = [...value]
  const isNumber = /^[\d\s()+.-]+$/.test(value)
  // `555-0100` is a part of `1-555-0100`, whereas `5550100` is whole in `2024-5550100`.
  const joiner = isNumber && value.includes('-') ? '[.\\-]' : '\\.'
  function continuations(edge = '', digitBeyond: string): readonly string[] {
    if (!isWord.test(edge)) return []
    return [word, ...(isNumber ? [] : ['_']), ...(/\d/.test(edge) ? [digitBeyond] : [])]
  }
  return {
    before: continuations(characters[0], `\\d${joiner}`),
    after: continuations(characters.at(-1), `${joiner}\\d`),
  }
}

export class TokenSet {
  /** Values with the same boundaries share a pattern. */
  readonly #patterns: readonly RegExp[]

  constructor(values: readonly string[]) {
    const groups = new Map<string, Set<string>>()
    for (const value of values) {
      const key = JSON.stringify(boundariesOf(value))
      const spellings = groups.get(key) ?? new Set()
      groups.set(key, spellings.add(value).add(value.normalize('NFC')).add(value.normalize('NFD')))
    }
    this.#patterns = [...groups].map(([key, spellings]) => {
      const { before, after, ignoresCase } = JSON.parse(key) as Boundaries
      const start = before.length > 0 ? `(?<!${before.join('|')})` : ''
      const end = after.length > 0 ? `(?!${after.join('|')})` : ''
      const alternatives = [...spellings].map(RegExp.escape).join('|')
      return new RegExp(`${start}(?:${alternatives})${end}`, ignoresCase ? 'iv' : 'v')
    })
  }

  occursIn(text: string): boolean {
    return this.#patterns.some((pattern) => pattern.test(text))
  }
}
