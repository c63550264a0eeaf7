/** What the rules of the grammar share. */
import type { List } from '../list.ts'
import type { TokenCursor } from './tokens.ts'
import type {
  Expression,
  Item,
  Operation,
  OrderItem,
  Parameter,
  Query,
  Row,
  Subquery,
  Write,
} from './tree.ts'

/** A cursor with the rules of the grammar that refer to each other. */
export interface Reader extends TokenCursor {
  readonly parameters: Parameter[]
  /** Stops at an operator that does not bind more tightly than `above`. */
  expression(above?: number): Expression
  queryOrWrite(): Query | Write
  /** The rows after the previous token that have no tokens. */
  omittedRows(): List<Row> | undefined
}

/** Arithmetic has one level, because the tree does not tell its operators apart. */
export const precedence = {
  or: 1,
  xor: 2,
  and: 3,
  not: 4,
  is: 5,
  comparison: 6,
  predicate: 7,
  arithmetic: 8,
  collate: 9,
  prefix: 10,
  postfix: 11,
}

export const operation = (
  operator: Operation['operator'],
  operands: readonly Expression[],
): Operation => ({ kind: 'operation', operator, operands })

export function readItem(sql: Reader, above?: number): Item {
  return { start: sql.start, expression: sql.expression(above), end: sql.end }
}

export const readClause = (sql: Reader, keyword: string): Item | undefined =>
  sql.take(keyword) ? readItem(sql) : undefined

export function readOrder(sql: Reader): OrderItem[] {
  if (!sql.take('order', 'by')) return []
  return sql.list(() => {
    const item = readItem(sql)
    const from = sql.position
    if (sql.takeAny('asc', 'desc', 'using') === 'using') sql.next()
    if (sql.take('nulls')) sql.takeAny('first', 'last')
    const words = sql.tokens
      .slice(from, sql.position)
      .map(({ start, end }) => sql.text.slice(start, end))
    return { ...item, direction: words.join(' ') }
  })
}

const afterQuery = [')', 'union', 'intersect', 'except', 'order', 'limit', 'offset', 'fetch', 'for']

export function atSubquery(sql: Reader, ahead = 0): boolean {
  if (sql.peek(ahead).key !== '(') return false
  const { key } = sql.peek(ahead + 1)
  if (key === 'values') return sql.peek(ahead + 2).key === (sql.isPostgres ? '(' : 'row')
  if (key !== '(') return key === 'select' || key === 'with'
  return afterQuery.includes(sql.peek(sql.afterGroup(ahead + 1)).key) && atSubquery(sql, ahead + 1)
}

export function readQuery(sql: Reader): Query {
  const query = sql.queryOrWrite()
  return 'table' in query ? sql.fail() : query
}

export function readSubquery(sql: Reader): Subquery {
  return {
    kind: 'subquery',
    start: sql.start,
    query: sql.parenthesized(() => readQuery(sql)),
    end: sql.end,
  }
}

export function skipIntervalFields(sql: Reader): void {
  sql.skipAny('year', 'month', 'day', 'hour', 'minute', 'second', 'to')
}

export function readType(sql: Reader): string {
  const from = sql.position
  const { key } = sql.peek()
  sql.path()
  if (key === 'interval') skipIntervalFields(sql)
  if (key === 'signed' || key === 'unsigned') sql.takeAny('int', 'integer')
  sql.takeAny('precision', 'varying')
  sql.skipConstantGroup()
  if (!sql.take('with', 'time', 'zone')) sql.take('without', 'time', 'zone')
  if (!sql.isPostgres && (sql.take('character', 'set') || sql.take('charset'))) sql.next()
  sql.take('array')
  while (sql.at('[')) sql.skipConstantGroup()
  const words = sql.tokens
    .slice(from, sql.position)
    .map(({ key, value }) => (key === 'array' ? '[]' : value))
  return words
    .join(' ')
    .replace(/ ?([.,([]) ?| ([)\]])/g, '$1$2')
    .toLowerCase()
}
