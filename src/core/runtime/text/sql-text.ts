/**
 * The little that must be known about an SQL text before it is run: what kind of statement it is, and
 * how many parameters it takes. Libraries disagree here (one binds what is missing as NULL, one drops
 * a second statement in silence), so it is settled once, in front of them all.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { bareStatement } from './snapshot-check.ts'
import { type LexerDialect, mapSqlCode, sqlCode } from './sql-lexer.ts'

// Transactions belong to whoever commits the batch; the others reach beyond the file or its settings.
const FORBIDDEN =
  /^(begin|commit|end|rollback|savepoint|release|pragma|attach|detach|vacuum|explain)\b/i

/** Statements for any database have `?` for each value; Postgres says `$1`, and batches of SQLite say `?1`. */
export function numberPlaceholders(text: string, sign: '$' | '?'): string {
  let count = 0
  return mapSqlCode(text, sign === '$' ? 'postgres' : 'sqlite', (code) =>
    code.replaceAll('?', () => `${sign}${++count}`),
  )
}

/**
 * How many parameters the statement takes: `?1`, `?2`, … in any order, none skipped.
 * @throws {InvalidArgumentError} not one statement, a statement that is not allowed in a batch, or a
 * parameter that is not `?1`, `?2`, ….
 */
export function parameterCount(sql: string): number {
  const code = sqlCode(sql, 'sqlite').trim()
  if (code === '') throw new InvalidArgumentError('a statement is empty')
  const forbidden = FORBIDDEN.exec(code)
  if (forbidden) {
    throw new InvalidArgumentError(`${forbidden[0].toUpperCase()} is not allowed in a batch`)
  }
  const isTrigger = /^create\s+(temp\s+|temporary\s+)?trigger\b/i.test(code)
  if (!isTrigger && /;\s*\S/.test(code)) {
    throw new InvalidArgumentError('one statement at a time: the SQL continues after ";"')
  }
  const stray = /\?(?!\d)|[@$][a-z_]|(?<![:\w]):[a-z_]/i.exec(code)
  if (stray) {
    throw new InvalidArgumentError(`parameters are written ?1, ?2, …; found "${stray[0]}"`)
  }
  const numbers = new Set<number>()
  for (const [, digits] of code.matchAll(/\?(\d+)/g)) numbers.add(Number(digits))
  for (let number = 1; number <= numbers.size; number++) {
    if (!numbers.has(number)) throw new InvalidArgumentError(`parameter ?${number} is skipped`)
  }
  return numbers.size
}

/**
 * What the statement does, in one word. In SQLite that is its first, or behind `WITH`, whose tables are always
 * queries, the first one that stands in no parentheses.
 */
export function verbOf(sql: string): string {
  let code = sqlCode(sql, 'sqlite').trim()
  if (/^with\b/i.test(code)) {
    for (let nested = ''; nested !== code;) {
      nested = code
      code = code.replace(/\([^()]*\)/g, ' ')
    }
    code = /\b(?:select|values|insert|replace|update|delete)\b/i.exec(code)?.[0] ?? ''
  }
  return /^\w+/.exec(code)?.[0].toLowerCase() ?? ''
}

/** Does the statement read and nothing more? */
export const onlyReads = (sql: string): boolean => ['select', 'values'].includes(verbOf(sql))

const returningWord = /[\s)'"`/]returning[\s*('"`/]/i
/** What can open a literal, a quoted name or a comment in any dialect. */
const openingMark = /['"`[$#]|--|\/\*/

/** Whether the statement has the word RETURNING outside its literals, quoted names and comments. */
export function hasReturningClause(sql: string, dialect: LexerDialect): boolean {
  const wordAt = sql.search(returningWord)
  if (wordAt < 0) return false
  // Most writes have only placeholders before the clause, and need no lexing.
  const markAt = sql.search(openingMark)
  if (markAt < 0 || markAt > wordAt) return true
  return returningWord.test(sqlCode(sql, dialect))
}

/** For clients that must be told before they run a statement whether to fetch rows or a count. */
export function returnsRows(sql: string, dialect: LexerDialect): boolean {
  const bare = bareStatement(sql)
  if (/^\s*select/i.test(bare) || hasReturningClause(bare, dialect)) return true
  return /^\s*(?:with|values)\b/i.test(sql) && onlyReads(sql)
}
