/**
 * A streaming reader of EDN, the Clojure notation in which Jepsen writes histories. It reads chunks and yields one form at a
 * time, so a file may be larger than memory. It limits nesting and the length of strings and tokens, because files are
 * untrusted.
 *
 * Keywords and symbols become JavaScript symbols (`:read` is `Symbol.for('read')`), lists and vectors become arrays, and
 * integers beyond 2^53 become bigints. Tags are dropped, and their values kept.
 */
import { HistoryFormatError } from './history-format-error.ts'

export type EdnValue =
  | null
  | boolean
  | number
  | bigint
  | string
  | symbol
  | readonly EdnValue[]
  | ReadonlyMap<EdnValue, EdnValue>
  | ReadonlySet<EdnValue>

export interface EdnForm {
  /** Where it begins, from 1. */
  readonly line: number
  readonly value: EdnValue
}

const depthMax = 64
/** The maximum length of a string or token. */
const textMax = 1 << 20
const closing: Readonly<Record<string, string>> = { '[': ']', '(': ')', '{': '}' }
const escapes: Readonly<Record<string, string>> = {
  n: '\n',
  t: '\t',
  r: '\r',
  b: '\b',
  f: '\f',
  '"': '"',
  '\\': '\\',
}
const integer = /^[+-]?\d+N?$/
const float = /^[+-]?\d+(\.\d+)?([eE][+-]?\d+)?M?$/
// Sticky patterns for runs of characters that need no special handling.
const wordRun = /[^\s,;"[\](){}]+/y
const spaceRun = /[ \t\r,\f\v]+/y
const commentRun = /[^\n]+/y
const textRun = /[^"\\\n]+/y

/** What `#_ form` reads as. */
const discarded: unique symbol = Symbol('nothing')

/**
 * The forms of a file, one after another. If the file is one vector or list, its elements instead.
 * @throws HistoryFormatError
 */
export function* readEdn(chunks: Iterable<string>): Generator<EdnForm, void, undefined> {
  const source = createScanner(chunks)
  let closer: string | undefined
  let hasStarted = false
  for (;;) {
    skipSpace(source)
    const line = source.line
    const next = source.peek()
    if (next === '') break
    if (!hasStarted && (next === '[' || next === '(')) {
      closer = closing[next]
      source.take()
    } else if (next === closer) {
      source.take()
      skipSpace(source)
      if (source.peek() !== '') throw new HistoryFormatError(source.line, 'text after the history')
      return
    } else {
      const value = readForm(source, 0)
      if (value !== discarded) yield { line, value }
    }
    hasStarted = true
  }
  if (closer !== undefined) throw new HistoryFormatError(source.line, `"${closer}" is missing`)
}

interface Scanner {
  readonly line: number
  /** '' at the end. */
  peek(): string
  take(): string
  /** Consumes the longest match, up to `textMax`. The pattern must not match a newline. */
  run(pattern: RegExp): string
}

function createScanner(chunks: Iterable<string>): Scanner {
  const rest = chunks[Symbol.iterator]()
  let chunk = ''
  let at = 0
  let line = 1
  function peek(): string {
    while (at >= chunk.length) {
      const more = rest.next()
      if (more.done === true) return ''
      chunk = more.value
      at = 0
    }
    return chunk[at] ?? ''
  }
  return {
    get line() {
      return line
    },
    peek,
    take() {
      const character = peek()
      if (character === '\n') line += 1
      at += 1
      return character
    },
    run(pattern) {
      let matched = ''
      while (peek() !== '') {
        pattern.lastIndex = at
        const part = pattern.exec(chunk)?.[0] ?? ''
        matched += part
        at += part.length
        if (matched.length > textMax) throw new HistoryFormatError(line, 'a text is too long')
        if (part === '' || at < chunk.length) break
      }
      return matched
    },
  }
}

function skipSpace(source: Scanner): void {
  for (let next = source.peek(); next !== ''; next = source.peek()) {
    if (next === '\n') source.take()
    else if (next === ';') while (source.run(commentRun) !== '');
    else if (source.run(spaceRun) === '') return
  }
}

function readForm(source: Scanner, depth: number): EdnValue | typeof discarded {
  const syntaxError = (message: string): HistoryFormatError =>
    new HistoryFormatError(source.line, message)
  if (depth > depthMax) throw syntaxError(`nested deeper than ${depthMax}`)
  const next = source.peek()
  if (next === '') throw syntaxError('the file ends within a form')
  if (next === '"') return readString(source)
  if (next === '[' || next === '(' || next === '{') {
    source.take()
    const items = readItems(source, closing[next] ?? '', depth)
    return next === '{' ? toMap(items, syntaxError) : items
  }
  if (next === '#') return readDispatch(source, depth)
  if (next === '\\') {
    source.take()
    return source.take() + source.run(wordRun)
  }
  return parseAtom(readToken(source), syntaxError)
}

/** Reads a form that starts with `#`: a set, a discarded form or a tagged value. */
function readDispatch(source: Scanner, depth: number): EdnValue | typeof discarded {
  source.take()
  if (source.peek() === '{') {
    source.take()
    return new Set(readItems(source, '}', depth))
  }
  const tag = readToken(source)
  // No space is needed between `#_` and the token that it discards.
  if (tag.startsWith('_') && tag !== '_') return discarded
  skipSpace(source)
  const value = readNextValue(source, depth + 1)
  return tag === '_' ? discarded : value
}

function readNextValue(source: Scanner, depth: number): EdnValue {
  for (;;) {
    const value = readForm(source, depth)
    if (value !== discarded) return value
    skipSpace(source)
  }
}

function readItems(source: Scanner, end: string, depth: number): EdnValue[] {
  const items: EdnValue[] = []
  for (;;) {
    skipSpace(source)
    if (source.peek() === end) {
      source.take()
      return items
    }
    const value = readForm(source, depth + 1)
    if (value !== discarded) items.push(value)
  }
}

function toMap(
  items: readonly EdnValue[],
  syntaxError: (message: string) => HistoryFormatError,
): ReadonlyMap<EdnValue, EdnValue> {
  if (items.length % 2 !== 0) throw syntaxError('a map has a key without a value')
  const map = new Map<EdnValue, EdnValue>()
  for (let at = 0; at < items.length; at += 2) {
    const key = items[at] ?? null
    if (map.has(key)) throw syntaxError('a map has the same key twice')
    map.set(key, items[at + 1] ?? null)
  }
  return map
}

function readString(source: Scanner): string {
  const startLine = source.line
  source.take()
  let characters = ''
  for (;;) {
    characters += source.run(textRun)
    if (characters.length > textMax) throw new HistoryFormatError(startLine, 'a text is too long')
    const character = source.take()
    if (character === '') throw new HistoryFormatError(startLine, 'a text has no end')
    if (character === '"') return characters
    characters += character === '\\' ? readEscape(source) : character
  }
}

function readEscape(source: Scanner): string {
  const name = source.take()
  const replacement = escapes[name]
  if (replacement !== undefined) return replacement
  if (name !== 'u') throw new HistoryFormatError(source.line, `bad escape \\${name}`)
  const code = source.take() + source.take() + source.take() + source.take()
  if (!/^[\da-fA-F]{4}$/.test(code)) throw new HistoryFormatError(source.line, 'bad \\u')
  return String.fromCharCode(Number.parseInt(code, 16))
}

function readToken(source: Scanner): string {
  const characters = source.run(wordRun)
  if (characters !== '') return characters
  throw new HistoryFormatError(source.line, `"${source.peek()}" does not belong here`)
}

function parseAtom(word: string, syntaxError: (message: string) => HistoryFormatError): EdnValue {
  if (word === 'nil') return null
  if (word === 'true') return true
  if (word === 'false') return false
  if (integer.test(word)) {
    // Numbers of a million digits take seconds to convert, and no history has them.
    if (word.length > 100) throw syntaxError('a number is too long')
    const value = BigInt(word.replace(/^\+|N$/g, ''))
    return Number.isSafeInteger(Number(value)) ? Number(value) : value
  }
  if (float.test(word)) return Number(word.replace(/M$/, ''))
  if (/^[+-]?\d/.test(word)) throw syntaxError(`"${word.slice(0, 40)}" is not a number`)
  if (word === ':') throw syntaxError('a keyword has no name')
  return Symbol.for(word.startsWith(':') ? word.slice(1) : word)
}
