/** Expressions that do not start with another expression. */
import { readCall, readCast } from './calls.ts'
import {
  atSubquery,
  operation,
  precedence,
  type Reader,
  readSubquery,
  readType,
  skipIntervalFields,
} from './reader.ts'
import { keywords } from './tokens.ts'
import type { Expression, Parameter } from './tree.ts'

const standardCalls =
  'current_date current_time current_timestamp localtime localtimestamp current_user current_role'
/** Functions that need no parentheses. */
const postgresCalls = keywords(
  `${standardCalls} user session_user system_user current_catalog current_schema`,
)
const mysqlCalls = keywords(`${standardCalls} utc_date utc_time utc_timestamp`)
const reservedCalls = keywords('left right mod values default')

function readCase(sql: Reader): Expression {
  const operands = sql.at('when') ? [] : [sql.expression()]
  while (sql.takeAny('when', 'then', 'else')) operands.push(sql.expression())
  sql.expect('end')
  return operation('other', operands)
}

function readArray(sql: Reader): Expression {
  sql.expect('[')
  const readElement = (): Expression => (sql.at('[') ? readArray(sql) : sql.expression())
  const elements = sql.at(']') ? [] : sql.list(readElement)
  sql.expect(']')
  return operation('array', elements)
}

function readPrefixed(sql: Reader): Expression {
  const { key, start, end } = sql.next()
  if (key === '*') return { kind: 'star', path: [], start, end }
  const operand = sql.expression(precedence.prefix)
  // MySQL drops the sign, so `ORDER BY +name` can still mean an output.
  if (key === '+' && !sql.isPostgres) return operand
  if (key !== '-' || operand.kind !== 'literal' || operand.type !== 'number')
    return operation('other', [operand])
  return { ...operand, value: `-${operand.value}`.replace('--', '') }
}

function readPostgresForm(sql: Reader): Expression | undefined {
  if (sql.take('array'))
    return sql.at('[') ? readArray(sql) : operation('other', [readSubquery(sql)])
  // A literal after the name of its type, such as `date '2024-01-01'`.
  const next = sql.peek(1)
  const hasZone =
    sql.atAny('time', 'timestamp') && sql.peek(3).key === 'zone' && next.key.startsWith('with')
  const isTyped =
    next.type === 'string' || next.type === 'constant' || hasZone || sql.at('double', 'precision')
  if (!isTyped) return undefined
  const type = readType(sql)
  const operand = readOperand(sql)
  if (type === 'interval') skipIntervalFields(sql)
  return { kind: 'cast', operand, type }
}

function readMysqlForm(sql: Reader): Expression | undefined {
  const { key, end } = sql.peek()
  const next = sql.peek(1)
  if (sql.take('convert')) return readCast(sql)
  if (sql.take('binary'))
    return { kind: 'cast', operand: sql.expression(precedence.prefix), type: key }
  if (sql.take('interval')) {
    const amount = sql.expression()
    if (amount.kind !== 'operation' || amount.operator !== 'row') sql.name()
    return operation('other', [amount])
  }
  if (next.type !== 'string' && next.type !== 'constant') return undefined
  if (sql.takeAny('date', 'time', 'timestamp'))
    return { kind: 'cast', operand: readOperand(sql), type: key }
  const isCharacterSet =
    /^_(utf|ucs|latin|ascii|binary)/.test(key) || (key === 'n' && next.start === end)
  return isCharacterSet && sql.take(key) ? operation('other', [readOperand(sql)]) : undefined
}

function readKeywordForm(sql: Reader): Expression | undefined {
  const { key, start, end } = sql.peek()
  const isBareCall = (sql.isPostgres ? postgresCalls : mysqlCalls).has(key)
  if (sql.peek(1).key === '(') {
    if (isBareCall || reservedCalls.has(key)) return readCall(sql, [sql.label()])
    if (sql.take('cast')) return readCast(sql)
    if (sql.take('exists')) return operation('exists', [readSubquery(sql)])
    if (sql.take('row')) {
      const cells = sql.group(() => sql.expression())
      return operation('row', cells)
    }
  }
  if (isBareCall && sql.take(key))
    return { kind: 'call', start, end, name: key, arguments: [], isDistinct: false, order: [] }
  if (sql.takeAny('true', 'false')) return { kind: 'literal', type: 'boolean', value: key }
  const type = sql.takeAny('null', 'default')
  if (type) return { kind: 'literal', type, value: key }
  if (sql.take('not')) return operation('not', [sql.expression(precedence.not)])
  if (sql.take('case')) return readCase(sql)
  return sql.isPostgres ? readPostgresForm(sql) : readMysqlForm(sql)
}

function readNamed(sql: Reader): Expression {
  const { start } = sql
  const path = sql.path()
  if (sql.at('(')) return readCall(sql, path)
  return { kind: sql.take('.', '*') ? 'star' : 'column', path, start, end: sql.end }
}

export function readOperand(sql: Reader): Expression {
  const { type, start, end } = sql.peek()
  switch (type) {
    case 'number':
      return { kind: 'literal', type, value: sql.next().value }
    case 'string': {
      let value = ''
      while (sql.peek().type === 'string') value += sql.next().value
      return { kind: 'literal', type, value }
    }
    case 'constant':
      sql.next()
      return operation('other', [])
    case 'parameter': {
      const parameter: Parameter = { kind: type, index: Number(sql.next().value), start, end }
      sql.parameters.push(parameter)
      return parameter
    }
    case 'variable': {
      const variable = { kind: type, name: sql.next().value, start, end }
      return sql.take(':=') ? operation('other', [variable, sql.expression()]) : variable
    }
    case 'operator':
      return readPrefixed(sql)
    case 'symbol': {
      if (atSubquery(sql)) return readSubquery(sql)
      const operands = sql.parenthesized(() => sql.list(() => sql.expression()))
      return operands.length === 1 ? (operands[0] as Expression) : operation('row', operands)
    }
    default:
      return readKeywordForm(sql) ?? readNamed(sql)
  }
}
