/** The columns that an ALTER TABLE adds, or gives a new definition. */
import type { TokenCursor } from '../../../sql/syntax/tokens.ts'
import { readTablePath, skipIfExists } from './context.ts'

export interface RedefinedColumn {
  readonly name: string
  /** Its name as SQL. */
  readonly text: string
  /** The keywords of the definition outside parentheses, beginning with the type. */
  readonly keywords: readonly string[]
  /** The SQL of each keyword, name, constant or group in parentheses, in the same order. */
  readonly items: readonly string[]
}

/** Equal for all spellings of a column's name. MySQL ignores their case. */
export const columnId = (sql: TokenCursor, name: string): string =>
  sql.isPostgres ? name : name.toLowerCase()

export interface ColumnAction extends RedefinedColumn {
  readonly isNew: boolean
}

/** Returns nothing for another action. An added constraint looks like a column. */
function readAction(sql: TokenCursor): ColumnAction[] {
  const action = sql.isPostgres
    ? sql.takeAny('add', 'alter')
    : sql.takeAny('add', 'modify', 'change')
  if (action) sql.take('column')
  skipIfExists(sql)
  const { value: name, start, end } = sql.peek()
  const keywords: string[] = []
  const items: string[] = []
  while (!sql.isDone && !sql.at(',')) {
    const first = sql.peek()
    sql.skip()
    keywords.push(first.key)
    items.push(sql.text.slice(first.start, sql.end))
  }
  const typeAt =
    action && { add: 1, modify: 1, change: 2, alter: keywords.indexOf('type', 1) + 1 }[action]
  if (!typeAt) return []
  return [
    {
      name,
      text: sql.text.slice(start, end),
      keywords: keywords.slice(typeAt),
      items: items.slice(typeAt),
      isNew: action === 'add',
    },
  ]
}

/** @param sql at the start of a statement about a table. */
export function readColumnActions(sql: TokenCursor): ColumnAction[] {
  if (!sql.take('alter')) return []
  sql.skipAny('online', 'ignore')
  if (!sql.take('table')) return []
  readTablePath(sql)
  return sql.list(() => readAction(sql)).flat()
}

export const readRedefinedColumns = (sql: TokenCursor): RedefinedColumn[] =>
  readColumnActions(sql).filter(({ isNew }) => !isNew)
