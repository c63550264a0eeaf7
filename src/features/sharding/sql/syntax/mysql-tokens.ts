/** The lexical rules of MySQL and MariaDB, without the SQL modes ANSI_QUOTES and NO_BACKSLASH_ESCAPES. */
import { unsupportedSql } from '../refusal.ts'
import { TextBuilder } from '../text-builder.ts'
import {
  keywords,
  type Lexer,
  notUnderstood,
  splitStatements,
  type Token,
  type Tokenize,
} from './tokens.ts'

/** The words that both servers reserve, and that could be mistaken for a column or alias. */
const reserved =
  keywords(`all and as asc between by case collate cross default desc distinct distinctrow div else except
  exists false fetch for force from group having ignore in inner intersect interval into is join left like limit lock mod
  natural not null on or order outer partition procedure regexp right rlike select separator set straight_join table then
  true union update use using values when where with xor`)

const blank = /[ \t-\r]+|(?:#|--(?![!-~\x80-\uffff]))[^\n]*|\/\*.*?\*\//sy
const word = /[\w$\x80-\uffff]+/y
const patterns: readonly (readonly [Token['type'], RegExp])[] = [
  ['symbol', /[(),;]/y],
  ['parameter', /\?/y],
  ['constant', /[xXbB]'[\da-fA-F]*'|0(?:x[\da-fA-F]+|b[01]+)(?![\w$\x80-\uffff])/y],
  [
    'number',
    /(?:\d+\.\d*|(?<![\w$`\x80-\uffff])\.\d+)(?:e[+-]?\d+)?|\d+(?:e[+-]?\d+|(?![\w$\x80-\uffff]))/iy,
  ],
  ['word', word],
  ['variable', /@@?(?:[\w$.\x80-\uffff]+|`[^`]*`|'[^'\\]*'|"[^"\\]*")/y],
  ['symbol', /:=|[.:]/y],
  ['operator', /<=>|->>?|<[<>=]|>[>=]|!=|&&|\|\||\/(?!\*)|[-+*%<>=!~^&|]/y],
]
const escapes: Record<string, string> = {
  0: '\0',
  b: '\b',
  n: '\n',
  r: '\r',
  t: '\t',
  Z: '\x1a',
  '%': '\\%',
  _: '\\_',
}

function matchAt(pattern: RegExp, text: string, start: number): string | undefined {
  pattern.lastIndex = start
  return pattern.test(text) ? text.slice(start, pattern.lastIndex) : undefined
}

function quotedToken(text: string, start: number): Token {
  const quote = text[start]
  const type = quote === '`' ? 'quoted' : 'string'
  const value = new TextBuilder()
  let from = start + 1
  for (let index = from; index < text.length; index++) {
    const isEscape = text[index] === '\\' && type === 'string'
    if (text[index] !== quote && !isEscape) continue
    value.add(text.slice(from, index))
    const next = text.charAt(index + 1)
    if (text[index] === quote && next !== quote)
      return { type, value: value.toString(), key: '', start, end: index + 1 }
    value.add(escapes[next] ?? next)
    index += 1
    from = index + 1
  }
  throw notUnderstood(text, start)
}

function tokenAt(text: string, start: number, previous: Token | undefined): Token {
  if ('\'"`'.includes(text.charAt(start))) return quotedToken(text, start)
  const field = previous?.key === '.' && matchAt(word, text, start)
  if (field) return { type: 'word', value: field, key: '', start, end: start + field.length }
  for (const [type, pattern] of patterns) {
    const value = matchAt(pattern, text, start)
    if (value === undefined) continue
    const key =
      type === 'word' || type === 'symbol' || type === 'operator' ? value.toLowerCase() : ''
    return {
      type: reserved.has(key) ? 'reserved' : type,
      value,
      key,
      start,
      end: start + value.length,
    }
  }
  throw notUnderstood(text, start)
}

function scan(text: string): Token[] {
  const tokens: Token[] = []
  let parameters = 0
  let offset = 0
  while (offset < text.length) {
    const skipped = matchAt(blank, text, offset)
    if (skipped !== undefined) {
      if (/^\/\*M?!/.test(skipped))
        throw unsupportedSql(
          "The meaning of an executable comment (/*! */) depends on the server's version",
          'Write its content as plain SQL',
        )
      offset += skipped.length
      continue
    }
    const token = tokenAt(text, offset, tokens.at(-1))
    tokens.push(token.type === 'parameter' ? { ...token, value: String(parameters++) } : token)
    if (token.key === ';') parameters = 0
    offset = token.end
  }
  return tokens
}

const routines = keywords('trigger procedure function event')
const objects = keywords('table index view ( trigger procedure function event')
const controlFlow = keywords('if loop while repeat for')

/** Semicolons between BEGIN and END of a stored program do not end its definition. */
const tokenize: Tokenize = (text) => {
  const tokens = scan(text)
  let first = 0
  let object = ''
  let depth = 0
  return splitStatements(text, tokens, ({ key }, index) => {
    if (object === '' && tokens[first]?.key === 'create' && objects.has(key)) object = key
    if (routines.has(object)) {
      if (key === 'begin' || (key === 'case' && tokens[index - 1]?.key !== 'end')) depth++
      if (key === 'end' && !controlFlow.has(tokens[index + 1]?.key ?? '')) depth--
    }
    if (key !== ';' || depth > 0) return false
    first = index + 1
    object = ''
    depth = 0
    return true
  })
}

export const mysqlLexer: Lexer = {
  tokenize,
  scan,
  tokenOf: (text, { start }, previous) => tokenAt(text, start, previous),
}
