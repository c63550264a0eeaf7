/**
 * Postgres's own grammar and scanner check a text, and divide it into statements and tokens.
 *
 * The parser of libpg-query only validates the text and says where its statements are; its syntax tree is not used. The scanner
 * gives the bounds of each token, and `toToken` classifies the token by its text. Both count UTF-8 bytes, whereas tokens have
 * string offsets: in `'é',` the comma is at byte 4 and at offset 3.
 */
import { LRUCache } from 'lru-cache'
import { ConfigurationError, InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { unsupportedSql } from '../refusal.ts'
import { TextBuilder } from '../text-builder.ts'
import { type Lexer, notUnderstood, splitStatements, type Token, type Tokenize } from './tokens.ts'

type Library = typeof import('libpg-query')

/** The import is inside `try`, so that bundlers treat the package as optional. */
async function loadLibrary(): Promise<Library> {
  try {
    const library = await import('libpg-query')
    await library.loadModule()
    // Older versions have no scanner.
    library.scanSync('select')
    return library
  } catch (cause) {
    throw new ConfigurationError(
      'pool() and migrate() on Postgres need libpg-query 18.3 or later, left out of any bundle: npm install libpg-query@18',
      { cause },
    )
  }
}

function utf8Length(point: number): number {
  if (point < 0x80) return 1
  if (point < 0x800) return 2
  return point < 0x10000 ? 3 : 4
}

/** Converts ascending byte offsets to string offsets, rounding down to a whole character. */
export function stringOffsets(text: string): (byteOffset: number) => number {
  let offset = 0
  let bytes = 0
  return (byteOffset) => {
    while (offset < text.length) {
      const length = utf8Length(text.codePointAt(offset) as number)
      if (bytes + length > byteOffset) break
      bytes += length
      offset += length === 4 ? 2 : 1
    }
    return offset
  }
}

/** Postgres cuts an identifier to 63 bytes. */
const truncated = (name: string) => name.slice(0, stringOffsets(name)(63))
const escapes: Record<string, string> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' }

/**
 * The value of `'…'`, `E'…'` or `$tag$…$tag$`. Returns `undefined` for a literal that is not decoded: one with another prefix,
 * such as `X'ff'`, one with a numeric escape or `\v`, and one that continues on another line.
 */
function decodeString(source: string): string | undefined {
  if (source[0] === '$') {
    const tagLength = source.indexOf('$', 1) + 1
    return source.slice(tagLength, -tagLength)
  }
  if (!/^e?'/i.test(source)) return undefined
  const body = source.slice(source.indexOf("'") + 1, -1)
  const value = new TextBuilder()
  let from = 0
  for (const { 0: match, index } of body.matchAll(source[0] === "'" ? /''?/g : /''?|\\./gs)) {
    // A single quote inside the token ends one part of a string that continues on another line.
    if (/^'$|[0-7xuUv]/.test(match)) return undefined
    value.add(body.slice(from, index))
    value.add(escapes[match.slice(1)] ?? match.slice(1))
    from = index + match.length
  }
  return value.toString() + body.slice(from)
}

/**
 * The order of the tests matters: `$1` is tested before dollar quoting, and a prefixed string such as `E'a'` before words.
 * @param keywordName the scanner's category. Keywords that cannot name a column become `reserved`, and all others `word`.
 */
function toToken(text: string, start: number, end: number, keywordName: string): Token {
  const source = text.slice(start, end)
  const token = (type: Token['type'], value: string, key = '') => ({ type, value, key, start, end })
  if (/^\$\d/.test(source)) return token('parameter', String(Number(source.slice(1)) - 1))
  if (source[0] === '"')
    return token('quoted', truncated(source.slice(1, -1).replaceAll('""', '"')))
  if (/^u&"/i.test(source)) throw notUnderstood(text, start)
  if (source[0] === '$' || source.endsWith("'")) {
    const value = decodeString(source)
    return token(value === undefined ? 'constant' : 'string', value ?? source)
  }
  // Numbers such as `0xff`, `0o7`, `0b1` and `1_000` are not decoded.
  if (/^\.?\d/.test(source)) return token(/[xob_]/i.test(source) ? 'constant' : 'number', source)
  if (/^([()[\],;.:]|=>$)/.test(source)) return token('symbol', source, source)
  if (!/^[\w\x80-\uffff]/.test(source)) return token('operator', source, source)
  const word = truncated(source.replace(/[A-Z]+/g, (letters) => letters.toLowerCase()))
  return token(/^(RESERVED|TYPE_FUNC)/.test(keywordName) ? 'reserved' : 'word', word, word)
}

/** Applications and ORMs recognize a syntax error by the fields that pg gives it. */
function parseError(library: Library, error: unknown): Error {
  if (!library.hasSqlDetails(error))
    return Object.assign(
      unsupportedSql(
        'The SQL could not be parsed',
        'Remove NUL characters, and reduce its size and nesting',
      ),
      { cause: error },
    )
  const position = String((error.sqlDetails?.cursorPosition ?? 0) + 1)
  return Object.assign(new InvalidArgumentError(error.message), {
    code: '42601',
    severity: 'ERROR',
    position,
  })
}

/** The scanner's result takes 200 bytes for each token, so it gets a long text in parts. */
const charactersPerScan = 65_536

export async function loadPostgresLexer(): Promise<Lexer> {
  const library = await loadLibrary()
  const checked = <Result>(call: () => Result) => {
    try {
      return call()
    } catch (error) {
      throw parseError(library, error)
    }
  }
  /**
   * Scans a part that ends after a `,`, `;` or `)`, or at the end of the text. Returns `undefined` if that separator turns out
   * to be in a string or comment: the scanner then fails, or the last token ends before it. The caller tries a longer part.
   */
  function scanPart(text: string, from: number, to: number): Token[] | undefined {
    const part = text.slice(from, to)
    const isLast = to === text.length
    let scanned: ReturnType<Library['scanSync']>
    try {
      scanned = library.scanSync(part)
    } catch (error) {
      if (isLast) throw parseError(library, error)
      return undefined
    }
    const offsetOf = stringOffsets(part)
    const tokens = scanned.tokens
      .filter(({ tokenName }) => !tokenName.endsWith('_COMMENT'))
      .map(({ start, end, keywordName }) =>
        toToken(text, from + offsetOf(start), from + offsetOf(end), keywordName),
      )
    return isLast || tokens.at(-1)?.end === to ? tokens : undefined
  }
  function scan(text: string): Token[] {
    const tokens: Token[] = []
    const separator = /[,;)]/g
    let length = charactersPerScan
    let from = 0
    while (from < text.length) {
      separator.lastIndex = from + length
      const to = separator.test(text) ? separator.lastIndex : text.length
      const part = scanPart(text, from, to)
      if (part === undefined) {
        // It grows slowly, because most separators are outside of strings.
        length = Math.ceil(1.1 * (to - from))
        continue
      }
      length = charactersPerScan
      for (const token of part) tokens.push(token)
      from = to
    }
    return tokens
  }
  const keywordNames = new LRUCache<string, string>({
    max: 1_000,
    memoMethod: (word) => checked(() => library.scanSync(word)).tokens[0]?.keywordName ?? '',
  })
  const tokenOf: Lexer['tokenOf'] = (text, { start, end }) => {
    const isWord = /[a-z_]/i.test(text.charAt(start)) && text[end - 1] !== "'"
    // A slice would keep the whole text in the cache.
    const word = isWord && [...text.slice(start, end)].join('')
    return toToken(text, start, end, word ? keywordNames.memo(word) : '')
  }
  const tokenize: Tokenize = (text) => {
    if (text === '') return []
    const offsetOf = stringOffsets(text)
    // The body of a rule or function can contain semicolons.
    const spans = (checked(() => library.parseSync(text)).stmts ?? []).map(
      ({ stmt_location = 0, stmt_len }) => ({
        start: offsetOf(stmt_location),
        end: stmt_len ? offsetOf(stmt_location + stmt_len) : text.length,
      }),
    )
    let index = 0
    // `spans[index]` is the statement that contains the token, or else the next one. Only a semicolon before its start
    // separates.
    return splitStatements(text, scan(text), ({ key, start }) => {
      if (start >= (spans[index]?.end ?? Infinity)) index++
      return key === ';' && start < (spans[index]?.start ?? Infinity)
    })
  }
  return { tokenize, scan, tokenOf }
}
