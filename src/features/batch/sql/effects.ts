/**
 * Tells from the text of a statement whether it can change anything. That decides whether it may be retried, so whatever is not
 * plainly a query counts as a write. A user-defined function with effects cannot be seen here.
 */
import { type LexerDialect, sqlCode } from '../../../core/runtime/text/sql-lexer.ts'

/** `script`: several statements, of which some can succeed before one fails. */
export type Effects = 'none' | 'write' | 'script'

const queries = new Set(
  'select with from values table show describe desc explain summarize pivot unpivot'.split(' '),
)
/** These can stand inside a statement that begins like a query, as in `with … insert` and `explain analyze delete`. */
const writes = new Set('insert update delete merge copy analyze nextval setval'.split(' '))

const dialects: readonly LexerDialect[] = ['postgres', 'spark']

/** The dialect is unknown here, so this returns the more cautious result of the two dialects. */
export function classifyEffects(sql: string): Effects {
  const readings = dialects.map((dialect) => classifyWords(extractWords(sql, dialect)))
  if (readings.includes('script')) return 'script'
  return readings.includes('write') ? 'write' : 'none'
}

/** The first keyword, in lower case. */
export const firstKeyword = (sql: string): string => extractWords(sql, 'postgres')[0] ?? ''

function classifyWords(words: string[]): Effects {
  while (words.at(-1) === ';') words.pop()
  if (words.includes(';')) return 'script'
  return queries.has(words[0] ?? '') && !words.some((word) => writes.has(word)) ? 'none' : 'write'
}

/** Words and semicolons, without named parameters. */
function extractWords(sql: string, dialect: LexerDialect): string[] {
  const tokens = sqlCode(sql, dialect)
    .toLowerCase()
    .match(dialect === 'spark' ? /:?\w+|;/g : /[\w$]+|;/g)
  return (tokens ?? []).filter((token) => !/[:$]/.test(token))
}
