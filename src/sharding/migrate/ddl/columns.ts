/** The columns that an ALTER TABLE adds, drops, or gives a new definition. */
import type { TokenCursor } from '../../sql/syntax/tokens.ts'
import { readTablePath, skipIfExists } from './context.ts'

export interface RedefinedColumn {
  readonly name: string
  /** Its name as SQL. */
  readonly text: string
  /** The keywords of the definition outside parentheses, beginning with the type, or with `expression` for SET EXPRESSION. */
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
  const isExpression = keywords[1] === 'set' && keywords[2] === 'expression'
  const alter = isExpression ? 2 : keywords.indexOf('type', 1) + 1
  const typeAt = action && { add: 1, modify: 1, change: 2, alter }[action]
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

/** Moves from the start of an ALTER TABLE to its actions. Returns false for any other statement. */
function skipToActions(sql: TokenCursor): boolean {
  if (!sql.take('alter')) return false
  sql.skipAny('online', 'ignore')
  if (!sql.take('table')) return false
  readTablePath(sql)
  return true
}

export const readColumnActions = (sql: TokenCursor): ColumnAction[] =>
  skipToActions(sql) ? sql.list(() => readAction(sql)).flat() : []

/** Returns each name as a `columnId`. Constraints count as indexes, and MySQL's primary key is `primary`. */
export function readDrops(sql: TokenCursor): { columns: string[]; indexes: string[] } {
  const columns: string[] = []
  const indexes: string[] = []
  const indexWords = sql.isPostgres ? ['constraint'] : ['constraint', 'index', 'key']
  if (skipToActions(sql))
    sql.list(() => {
      if (sql.take('drop') && !sql.atAny('foreign', 'check')) {
        const names = sql.at('primary') || sql.takeAny(...indexWords) ? indexes : columns
        sql.take('column')
        skipIfExists(sql)
        names.push(columnId(sql, sql.next().value))
      }
      while (!sql.isDone && !sql.at(',')) sql.skip()
    })
  return { columns, indexes }
}

export const readRedefinedColumns = (sql: TokenCursor): RedefinedColumn[] =>
  readColumnActions(sql).filter(({ isNew }) => !isNew)
