/** SELECT, VALUES and set operations. */
import { concatenated, type List } from '../list.ts'
import { readWindow } from './calls.ts'
import { readAlias, readFrom } from './from.ts'
import { operation, type Reader, readClause, readItem, readOrder, readQuery } from './reader.ts'
import type { Item, Output, Query, Row, Select, SetOperation, Span, Values } from './tree.ts'

type Extras = Query['extras'][number][]

const flag = (name: string) => ({ name, operands: [] })

export function readOutputs(sql: Reader): Output[] {
  return sql.list(() => ({ ...readItem(sql), alias: readAlias(sql) }))
}

function readGroup(sql: Reader, extras: Extras): Item {
  const { start } = sql
  const name =
    sql.take('grouping', 'sets') || sql.at('(', ')')
      ? 'grouping sets'
      : sql.peek(1).key === '(' && sql.takeAny('rollup', 'cube')
  if (!name) return readItem(sql)
  extras.push(flag(name))
  const operands = sql.group(() => readGroup(sql, extras).expression)
  return { start, end: sql.end, expression: operation('other', operands) }
}

function readDistinct(sql: Reader, extras: Extras): Select['distinct'] {
  if (sql.take('distinct', 'on')) return sql.group(() => readItem(sql))
  if (sql.isPostgres) return sql.takeAny('distinct', 'all') === 'distinct'
  const hints =
    'high_priority straight_join sql_small_result sql_big_result sql_buffer_result sql_cache sql_no_cache'
  const options = sql.skipAny(
    'all',
    'distinct',
    'distinctrow',
    'sql_calc_found_rows',
    ...hints.split(' '),
  )
  if (options.includes('sql_calc_found_rows')) extras.push(flag('sql_calc_found_rows'))
  return options.some((option) => option.startsWith('distinct'))
}

/** Only into variables: a table or file would be created wherever the query runs. */
function readInto(sql: Reader, extras: Extras): void {
  if (sql.peek(1).type === 'variable' && sql.take('into'))
    extras.push({ name: 'into', operands: sql.list(() => sql.expression()) })
}

function readWindows(sql: Reader, extras: Extras): Select['windows'] {
  const { start } = sql
  if (!sql.take('window')) return undefined
  const list = sql.list(() => {
    const name = sql.name()
    sql.expect('as')
    const opening = sql.peek()
    const { base, operands } = readWindow(sql)
    extras.push({ name: 'window', operands })
    return { name, base, start: opening.end, end: sql.peek(-1).start }
  })
  return { start, end: sql.end, list }
}

function readSelect(sql: Reader): Select {
  const { start } = sql
  const extras: Extras = []
  sql.expect('select')
  const distinct = readDistinct(sql, extras)
  const outputs = sql.isPostgres && sql.atAny('from', 'where', ')', ';') ? [] : readOutputs(sql)
  readInto(sql, extras)
  if (!sql.isPostgres) sql.take('from', 'dual')
  const from = sql.take('from') ? readFrom(sql) : undefined
  const where = readClause(sql, 'where')
  const groups = sql.take('group', 'by') ? sql.list(() => readGroup(sql, extras)) : []
  if (sql.take('with', 'rollup')) extras.push(flag('rollup'))
  const having = readClause(sql, 'having')
  const windows = readWindows(sql, extras)
  return {
    kind: 'select',
    start,
    end: sql.end,
    distinct,
    outputs,
    from,
    where,
    groups,
    having,
    ...(windows && { windows }),
    order: [],
    extras,
  }
}

function readValues(sql: Reader): Values {
  const { start } = sql.next()
  const lists: List<Row>[] = []
  const samples = sql.list(() => {
    const { start } = sql
    sql.take('row')
    const row = { start, cells: sql.group(() => readItem(sql)), end: sql.end }
    const omitted = sql.omittedRows()
    lists.push([row])
    if (omitted) lists.push(omitted)
    return row
  })
  const rows = lists.length > samples.length ? concatenated(lists) : samples
  return { kind: 'values', start, end: sql.end, rows, samples, order: [], extras: [] }
}

function readTerm(sql: Reader): Query {
  if (sql.at('(')) return sql.parenthesized(() => readQuery(sql))
  return sql.atAny('values', 'value') ? readValues(sql) : readSelect(sql)
}

/** The span includes any parentheses. */
interface Branch extends Span {
  readonly query: Query
}

/** A longer run is halved, so that the depth of its tree grows with the logarithm of its length. */
const branchesInLineMax = 64

function combine(
  branches: readonly Branch[],
  operator: SetOperation['operator'],
  isAll: boolean,
): Branch {
  const half = branches.length >>> 1
  const parts =
    branches.length > branchesInLineMax
      ? [branches.slice(0, half), branches.slice(half)].map((run) => combine(run, operator, isAll))
      : branches
  return parts.reduce(({ start, query: left }, { end, query: right }) => ({
    start,
    end,
    query: {
      kind: 'set operation',
      operator,
      isAll,
      left,
      right,
      start,
      end,
      order: [],
      extras: [],
    },
  }))
}

function takeQuantifier(sql: Reader): boolean {
  return sql.takeAny('all', 'distinct') === 'all'
}

function readSetOperations(
  sql: Reader,
  operators: SetOperation['operator'][],
  read: () => Query,
): Query {
  const readBranch = (): Branch => ({ start: sql.start, query: read(), end: sql.end })
  let left = readBranch()
  for (let depth = 1; ; depth++) {
    const operator = sql.takeAny(...operators)
    if (!operator) return left.query
    sql.checkDepth(depth)
    const isAll = takeQuantifier(sql)
    const run = [left, readBranch()]
    // EXCEPT is not associative.
    while (operator !== 'except' && sql.at(operator) && (sql.peek(1).key === 'all') === isAll) {
      sql.next()
      takeQuantifier(sql)
      run.push(readBranch())
    }
    left = combine(run, operator, isAll)
  }
}

function readLocking(sql: Reader): Span | undefined {
  const { start } = sql
  while (sql.take('lock', 'in', 'share', 'mode') || sql.take('for')) {
    sql.skipAny('no', 'key', 'update', 'share')
    if (sql.take('of')) sql.list(() => sql.name())
    if (sql.take('wait') && sql.next().type !== 'number') sql.fail()
    sql.skipAny('nowait', 'skip', 'locked')
  }
  return sql.start === start ? undefined : { start, end: sql.end }
}

function readFetch(sql: Reader, extras: Extras): Item {
  sql.takeAny('first', 'next')
  const one: Item = {
    start: sql.start,
    end: sql.start,
    expression: { kind: 'literal', type: 'number', value: '1' },
  }
  const count = sql.atAny('row', 'rows') ? one : readItem(sql)
  sql.takeAny('row', 'rows')
  if (sql.take('with', 'ties')) extras.push(flag('with ties'))
  else sql.expect('only')
  return count
}

function readLimits(sql: Reader, extras: Extras): { limit?: Item; offset?: Item } {
  const limits: { limit?: Item; offset?: Item } = {}
  for (;;) {
    if (sql.isPostgres && sql.take('limit', 'all')) continue
    if (!limits.limit && sql.take('limit')) {
      limits.limit = readItem(sql)
      if (sql.take(',')) return { offset: limits.limit, limit: readItem(sql) }
    } else if (!limits.limit && sql.take('fetch')) limits.limit = readFetch(sql, extras)
    else if (!limits.offset && sql.take('offset')) {
      limits.offset = readItem(sql)
      sql.takeAny('row', 'rows')
    } else return limits
  }
}

/** A query after any WITH clause. */
export function readQueryBody(sql: Reader): Query {
  const { start } = sql
  const query = readSetOperations(sql, ['union', 'except'], () =>
    readSetOperations(sql, ['intersect'], () => readTerm(sql)),
  )
  if (!sql.atAny('order', 'limit', 'offset', 'fetch', 'for', 'lock', 'into')) return query
  // The tree has no place for clauses both inside and after parentheses.
  if (query.limit || query.offset || query.locking || query.order.length > 0) sql.fail()
  const extras = [...query.extras]
  const order = readOrder(sql)
  const earlyLocking = readLocking(sql)
  const limits = readLimits(sql, extras)
  const locking = earlyLocking ?? readLocking(sql)
  readInto(sql, extras)
  return { ...query, ...limits, start, end: sql.end, order, locking, extras }
}
