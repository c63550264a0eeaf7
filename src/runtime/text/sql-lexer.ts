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

const quoted = (mark: string): string => `(?:${mark}[^${mark}]*${mark}?)+`
const escaped = (mark: string): string =>
  String.raw`(?:${mark}[^${mark}\\]*(?:\\.?[^${mark}\\]*)*${mark}?)+`

/** In Postgres, every character beyond ASCII is a letter, and a name can contain `$`. */
const letter = String.raw`A-Za-z_\x80-\uffff`
const wordStart = `(?<![${letter}0-9$])`
const dollarString = String.raw`${wordStart}(?<tag>\$(?:[${letter}][${letter}0-9]*)?\$).*?(?:\k<tag>|$)`
/** A string goes on after white space with a line break, and keeps its escapes there. */
const continuation = String.raw`[ \t\f]*(?:--[^\n\r]*)?[\n\r](?:\s|--[^\n\r]*[\n\r])*`
const escapeString = `${wordStart}[eE]${escaped("'")}(?:${continuation}${escaped("'")})*`

/** A comment pattern that matches only the opening mark stands for a comment that nests. */
const rules = (comment: RegExp, name: string, ...strings: string[]): RegExp =>
  new RegExp(`(${comment.source})|(${name})|${strings.join('|')}`, 'gs')

const dialects: Readonly<Record<LexerDialect, RegExp>> = {
  postgres: rules(/--[^\n\r]*|\/\*/, quoted('"'), quoted("'"), escapeString, dollarString),
  // The server runs what is inside an executable comment, so only its two marks count as comments.
  mysql: rules(
    /(?:--(?![!-~\x80-\uffff])|#)[^\n]*|\/\*M?!(?:\d{5,6})?|\/\*.*?(?:\*\/|$)|\*\//,
    quoted('`'),
    escaped("'"),
    escaped('"'),
  ),
  sqlite: rules(
    /--[^\n]*|\/\*.*?(?:\*\/|$)/,
    String.raw`${quoted('"')}|${quoted('`')}|\[[^\]]*\]?`,
    quoted("'"),
  ),
  spark: rules(
    /--(?:\\\n|[^\n\r])*|\/\*/,
    quoted('`'),
    `${wordStart}[rR](?:'[^']*'?|"[^"]*"?)`,
    escaped("'"),
    escaped('"'),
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
    const [, comment, name] = found
    if (comment === '*/' && !isExecutable) {
      pattern.lastIndex -= 1 // an asterisk, and the slash may open a comment
      continue
    }
    if (comment === '/*') pattern.lastIndex = nestedCommentEnd(sql, pattern.lastIndex)
    else if (comment === '*/') isExecutable = false
    else if (comment !== undefined) isExecutable ||= /^\/\*M?!/.test(comment)
    add('code', found.index)
    if (comment !== undefined) add('comment', pattern.lastIndex)
    else add(name === undefined ? 'string' : 'name', pattern.lastIndex)
  }
  add('code', sql.length)
  return tokens
}

function nestedCommentEnd(sql: string, from: number): number {
  const marks = /\/\*|\*\//g
  marks.lastIndex = from
  for (let depth = 1; depth > 0; ) {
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
