/**
 * Separates SQL code from comments, strings and quoted names, by the rules that each engine has with its default settings.
 * An unclosed quote or comment reaches to the end of the text.
 */

/** DuckDB has the rules of `postgres`, and MariaDB those of `mysql`. */
export type LexerDialect = 'postgres' | 'mysql' | 'sqlite' | 'spark'

export interface SqlToken {
  readonly kind: 'code' | 'comment' | 'string' | 'name'
  readonly text: string
  readonly start: number
}

/** In Postgres, every character beyond ASCII is a letter, and a name can contain `$`. */
const letter = String.raw`A-Za-z_\x80-\uffff`
const wordStart = `(?<![${letter}0-9$])`
const dollarString = String.raw`${wordStart}(?<tag>\$(?:[${letter}][${letter}0-9]*)?\$).*?(?:\k<tag>|$)`

/**
 * The patterns match only the opening mark of a token that nests or has escapes, and a loop finds its end. A repeated group
 * would need stack space for each repetition.
 */
const rules = (comment: RegExp, name: string, ...strings: string[]): RegExp =>
  new RegExp(`(${comment.source})|(${name})|${strings.join('|')}`, 'gs')

const dialects: Readonly<Record<LexerDialect, RegExp>> = {
  postgres: rules(/--[^\n\r]*|\/\*/, '"', "'", `${wordStart}[eE]'`, dollarString),
  // The server runs what is inside an executable comment, so only its two marks count as comments.
  mysql: rules(
    /(?:--(?![!-~\x80-\uffff])|#)[^\n]*|\/\*M?!(?:\d{5,6})?|\/\*.*?(?:\*\/|$)|\*\//,
    '`',
    `['"]`,
  ),
  sqlite: rules(/--[^\n]*|\/\*.*?(?:\*\/|$)/, '["`]|\\[[^\\]]*\\]?', "'"),
  spark: rules(
    /--.*?(?=\r|(?<!\\)\n|$)|\/\*/,
    '`',
    `${wordStart}[rR](?:'[^']*'?|"[^"]*"?)`,
    `['"]`,
  ),
}

/** The texts of the tokens add up to `sql`. */
export function sqlTokens(sql: string, dialect: LexerDialect): SqlToken[] {
  const pattern = dialects[dialect]
  const tokens: SqlToken[] = []
  let start = 0
  let isExecutable = false
  function add(kind: SqlToken['kind'], end: number): void {
    if (end > start) tokens.push({ kind, text: sql.slice(start, end), start })
    start = end
  }
  pattern.lastIndex = 0
  for (let found = pattern.exec(sql); found !== null; found = pattern.exec(sql)) {
    const [mark, comment, name] = found
    if (comment === '*/' && !isExecutable) {
      pattern.lastIndex -= 1 // an asterisk, and the slash may open a comment
      continue
    }
    if (comment === '/*') pattern.lastIndex = nestedCommentEnd(sql, pattern.lastIndex)
    else if (comment === '*/') isExecutable = false
    else if (comment !== undefined) isExecutable ||= /^\/\*M?!/.test(comment)
    else if (mark === "'" || mark === '"' || mark === '`') {
      const hasEscapes = name === undefined && (dialect === 'mysql' || dialect === 'spark')
      pattern.lastIndex = quoteEnd(sql, pattern.lastIndex, mark, hasEscapes)
    } else if (mark === "e'" || mark === "E'")
      pattern.lastIndex = escapeStringEnd(sql, pattern.lastIndex)
    add('code', found.index)
    if (comment !== undefined) add('comment', pattern.lastIndex)
    else add(name === undefined ? 'string' : 'name', pattern.lastIndex)
  }
  add('code', sql.length)
  return tokens
}

/** The position after the closing `mark`. A doubled mark stands for itself. */
function quoteEnd(sql: string, from: number, mark: string, hasEscapes: boolean): number {
  for (let at = sql.indexOf(mark, from); at >= 0; at = sql.indexOf(mark, at + 1)) {
    let backslashes = 0
    while (hasEscapes && sql[at - backslashes - 1] === '\\') backslashes += 1
    if (backslashes % 2 === 1) continue
    at += 1
    if (sql[at] !== mark) return at
  }
  return sql.length
}

/** In Postgres, a string goes on after white space with a line break, and keeps its escapes there. */
function escapeStringEnd(sql: string, from: number): number {
  // Bounded, because V8 stops optimizing in a process with many patterns, and `\s+` then needs stack space for each character.
  const blank = /\s{1,1024}|--[^\n\r]*/y
  for (let at = from; ; at += 1) {
    const end = quoteEnd(sql, at, "'", true)
    blank.lastIndex = at = end
    while (blank.test(sql)) at = blank.lastIndex
    if (sql[at] !== "'" || !/[\n\r]/.test(sql.slice(end, at))) return end
  }
}

function nestedCommentEnd(sql: string, from: number): number {
  const marks = /\/\*|\*\//g
  marks.lastIndex = from
  for (let depth = 1; depth > 0;) {
    const mark = marks.exec(sql)
    if (mark === null) return sql.length
    depth += mark[0] === '/*' ? 1 : -1
  }
  return marks.lastIndex
}

/** Replaces all but code and the `kept` kinds with spaces, so positions stay the same. */
export function sqlCode(sql: string, dialect: LexerDialect, ...kept: SqlToken['kind'][]): string {
  let code = ''
  for (const { kind, text } of sqlTokens(sql, dialect))
    code += kind === 'code' || kept.includes(kind) ? text : ' '.repeat(text.length)
  return code
}

/** Applies `change` to each stretch of code. */
export function mapSqlCode(
  sql: string,
  dialect: LexerDialect,
  change: (code: string) => string,
): string {
  let result = ''
  for (const { kind, text } of sqlTokens(sql, dialect))
    result += kind === 'code' ? change(text) : text
  return result
}

/** Splits at each `separator` that is code. */
export function splitSql(
  sql: string,
  dialect: LexerDialect,
  separator: ';' | '?',
): { text: string; code: string }[] {
  let end = -1
  return sqlCode(sql, dialect)
    .split(separator)
    .map((code) => {
      end += code.length + 1
      return { text: sql.slice(end - code.length, end), code }
    })
}
