/** The existing columns that an ALTER TABLE gives a new definition. */
import type { TokenCursor } from '../../../sql/syntax/tokens.ts'
import { readTablePath, skipIfExists } from './context.ts'

export interface RedefinedColumn {
  readonly name: string
  /** Its name as SQL. */
  readonly text: string
  /** The keywords of the definition outside parentheses, beginning with the type. */
  readonly keywords: readonly string[]
}

/** Equal for all spellings of a column's name. MySQL ignores their case. */
export const columnId = (sql: TokenCursor, name: string): string =>
  sql.isPostgres ? name : name.toLowerCase()

/** Returns nothing for another action. */
function readAction(sql: TokenCursor): RedefinedColumn[] {
  const action = sql.isPostgres ? sql.takeAny('alter') : sql.takeAny('modify', 'change')
  if (action) sql.take('column')
  skipIfExists(sql)
  const { value: name, start, end } = sql.peek()
  const keywords: string[] = []
  for (; !sql.isDone && !sql.at(','); sql.skip()) keywords.push(sql.peek().key)
  const typeAt = { modify: 1, change: 2, alter: keywords.indexOf('type', 1) + 1 }
  if (!action || typeAt[action] === 0) return []
  return [{ name, text: sql.text.slice(start, end), keywords: keywords.slice(typeAt[action]) }]
}

/** @param sql at the start of a statement about a table. */
export function readRedefinedColumns(sql: TokenCursor): RedefinedColumn[] {
  if (!sql.take('alter')) return []
  sql.skipAny('online', 'ignore')
  if (!sql.take('table')) return []
  readTablePath(sql)
  return sql.list(() => readAction(sql)).flat()
}
