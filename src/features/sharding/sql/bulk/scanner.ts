/** Finds the ends of tokens without allocating. It only prepares a long text for the lexers, which have the last word. */

const backslash = '\\'.charCodeAt(0)
const singleQuote = "'".charCodeAt(0)

/** Where a sticky pattern ends, or -1. */
export function matchEnd(pattern: RegExp, text: string, start: number): number {
  pattern.lastIndex = start
  return pattern.test(text) ? pattern.lastIndex : -1
}

/** The end of the quoted text at `start`, or -1. A regular expression would need stack for each escape. */
export function quotedEnd(text: string, start: number, hasEscapes: boolean): number {
  const quote = text.charCodeAt(start)
  for (let at = start + 1; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code === backslash && hasEscapes) at++
    if (code !== quote) continue
    if (text.charCodeAt(at + 1) !== quote) return at + 1
    // A doubled quote stands for one.
    at++
  }
  return -1
}

export function skipSpaces(text: string, start: number): number {
  let at = start
  while (at < text.length && ' \n\t\r'.includes(text[at] as string)) at++
  return at
}

/** The end of a string or quoted name: -1 if it has none, and `undefined` if none starts here. */
function stringEnd(text: string, start: number, isPostgres: boolean): number | undefined {
  const first = text[start]
  if (first === "'" || first === '"') return quotedEnd(text, start, !isPostgres)
  if (!isPostgres) return first === '`' ? quotedEnd(text, start, false) : undefined
  const isEscaped = (first === 'E' || first === 'e') && text.charCodeAt(start + 1) === singleQuote
  return isEscaped ? quotedEnd(text, start + 1, true) : undefined
}

function endOfNext(text: string, closing: string, from: number): number {
  const at = text.indexOf(closing, from)
  return at < 0 ? text.length : at + closing.length
}

const dollarTag = /\$(?:[a-z_]\w*)?\$/iy
const anyWord = /[\w$.\x80-\uffff]+/y
const mysqlComment = /#|--\s/y

/** The end of any token or comment. In rare syntax, such as nested comments, it can differ from the lexer's. */
export function roughTokenEnd(text: string, start: number, isPostgres: boolean): number {
  const quoted = stringEnd(text, start, isPostgres)
  if (quoted !== undefined) return quoted < 0 ? text.length : quoted
  if (text.startsWith('/*', start)) return endOfNext(text, '*/', start + 2)
  const isComment = isPostgres
    ? text.startsWith('--', start)
    : matchEnd(mysqlComment, text, start) > 0
  if (isComment) return endOfNext(text, '\n', start)
  const tagEnd = isPostgres ? matchEnd(dollarTag, text, start) : -1
  if (tagEnd > 0) return endOfNext(text, text.slice(start, tagEnd), tagEnd)
  return Math.max(start + 1, matchEnd(anyWord, text, start))
}

export function countRoughTokens(text: string, isPostgres: boolean): number {
  let count = 0
  for (let at = skipSpaces(text, 0); at < text.length; count++)
    at = skipSpaces(text, roughTokenEnd(text, at, isPostgres))
  return count
}

const plainPattern = (...forms: string[]) =>
  new RegExp(
    [
      String.raw`(?:\d+(?:\.\d+)?(?:e[+-]?\d+)?)(?![\w$.'"\x80-\uffff])`,
      String.raw`x'[\da-f]*'(?!')`,
      // A subquery starts with one of these three words.
      String.raw`(?!(?:select|table|values)\b)[a-z_]\w*(?![\w$'"&\x80-\uffff])`,
      String.raw`(?:[-+*/]|\|\|)(?![-+*/<>=~!@#%^&|?\x60])`,
      String.raw`\.(?=[a-z_"\x60])`,
      ...forms,
    ].join('|'),
    'iy',
  )
const plainPostgres = plainPattern(
  String.raw`\$[1-9]\d{0,4}(?![\w$.\x80-\uffff])`,
  String.raw`::(?![:=])|[[\]]`,
)
const plainMysql = plainPattern(
  String.raw`\?(?![\w$?.\x80-\uffff])`,
  String.raw`0x[\da-f]+(?![\w$\x80-\uffff])`,
  "_binary(?=')",
)

/** The end of a token that the server certainly reads in the same way, or -1. */
export function plainTokenEnd(text: string, start: number, isPostgres: boolean): number {
  const first = text[start]
  if (first === ',' || first === '(' || first === ')') return start + 1
  const quoted = stringEnd(text, start, isPostgres)
  if (quoted === undefined) return matchEnd(isPostgres ? plainPostgres : plainMysql, text, start)
  // On Postgres, a string can continue on the next line.
  return quoted < 0 || text[skipSpaces(text, quoted)] === "'" ? -1 : quoted
}
