/** Function calls, casts and windows. */
import {
  operation,
  precedence,
  type Reader,
  readClause,
  readItem,
  readOrder,
  readType,
} from './reader.ts'
import { keywords } from './tokens.ts'
import type { Call, Expression, Identifier, Item } from './tree.ts'

/** Their first argument is a keyword, which the tree has as a string. */
const keywordFirst = keywords('timestampadd timestampdiff get_format')

interface Window {
  /** The named window that it refines. */
  readonly base: Identifier | undefined
  readonly partition: readonly Expression[]
  /** All its expressions. */
  readonly operands: readonly Expression[]
}

function readFrame(sql: Reader): Expression[] {
  const bounds: Expression[] = []
  if (!sql.takeAny('rows', 'range', 'groups')) return bounds
  sql.take('between')
  do {
    if (sql.take('current', 'row')) continue
    if (!sql.take('unbounded')) bounds.push(sql.expression(precedence.and))
    sql.takeAny('preceding', 'following')
  } while (sql.take('and'))
  if (sql.take('exclude')) sql.skipAny('current', 'row', 'group', 'ties', 'no', 'others')
  return bounds
}

export function readWindow(sql: Reader): Window {
  return sql.parenthesized(() => {
    const hasBase = !sql.atAny('partition', 'order', 'rows', 'range', 'groups', ')')
    const base = hasBase ? sql.name() : undefined
    const partition = sql.take('partition', 'by') ? sql.list(() => sql.expression()) : []
    const order = readOrder(sql).map(({ expression }) => expression)
    return { base, partition, operands: [...partition, ...order, ...readFrame(sql)] }
  })
}

function readOver(sql: Reader): Window | undefined {
  if (!sql.take('over')) return undefined
  return sql.at('(') ? readWindow(sql) : { base: sql.name(), partition: [], operands: [] }
}

function readArguments(sql: Reader, name: string): Item[] {
  const items: Item[] = []
  if (sql.at(')')) return items
  if (name === 'extract' || (!sql.isPostgres && keywordFirst.has(name))) {
    if (sql.peek().type === 'parameter') sql.fail()
    const { start, end, value } = sql.next()
    items.push({ start, end, expression: { kind: 'literal', type: 'string', value } })
    sql.expect(name === 'extract' ? 'from' : ',')
  }
  if (name === 'trim') sql.skipAny('both', 'leading', 'trailing', 'from')
  do {
    if (sql.isPostgres) sql.take('variadic')
    if (sql.isPostgres && ['=>', ':='].includes(sql.peek(1).key)) sql.position += 2
    items.push(readItem(sql, name === 'position' ? precedence.predicate : 0))
  } while (sql.takeAny(',', 'from', 'for', 'in', 'placing', 'value', ':'))
  return items
}

function skipCallOptions(sql: Reader): void {
  if (sql.take('using')) sql.label()
  if (sql.take('separator') && !['string', 'constant'].includes(sql.next().type)) sql.fail()
  if (!sql.take('null', 'on', 'null')) sql.take('absent', 'on', 'null')
  if (sql.take('returning')) readType(sql)
  if (sql.take('columns')) sql.skipConstantGroup()
}

function readAgainst(sql: Reader): Item {
  const item = readItem(sql, precedence.predicate)
  sql.skipAny('in', 'natural', 'language', 'boolean', 'mode', 'with', 'query', 'expansion')
  return item
}

export function readCall(sql: Reader, path: readonly Identifier[]): Call {
  const { start } = path[0] as Identifier
  const name = (path.at(-1) as Identifier).name.toLowerCase()
  sql.expect('(')
  const isDistinct = sql.takeAny('distinct', 'all') === 'distinct'
  const items = readArguments(sql, name)
  let order = readOrder(sql)
  skipCallOptions(sql)
  sql.expect(')')
  if (name === 'match' && sql.take('against')) items.push(sql.parenthesized(() => readAgainst(sql)))
  if (sql.take('within', 'group')) order = sql.parenthesized(() => readOrder(sql))
  const filter =
    sql.isPostgres && sql.take('filter')
      ? sql.parenthesized(() => readClause(sql, 'where'))
      : undefined
  const window = readOver(sql)
  const schema = path.at(-2)?.name
  return {
    kind: 'call',
    start,
    end: sql.end,
    name,
    schema,
    arguments: items,
    isDistinct,
    order,
    filter,
    window: window?.operands,
    ...(window && window.partition.length > 0 && { partition: window.partition }),
    ...(window?.base && { windowName: window.base }),
  }
}

/** The arguments of CAST, or of MySQL's CONVERT. */
export function readCast(sql: Reader): Expression {
  return sql.parenthesized(() => {
    const operand = sql.expression()
    if (sql.takeAny('as', ',')) return { kind: 'cast', operand, type: readType(sql) }
    sql.expect('using')
    sql.label()
    return operation('other', [operand])
  })
}
