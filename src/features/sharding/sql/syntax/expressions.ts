/** Operators, by precedence climbing. */
import { readOperand } from './operands.ts'
import { atSubquery, operation, precedence, type Reader, readSubquery, readType } from './reader.ts'
import type { Expression } from './tree.ts'

type Level = keyof typeof precedence

const levelsOf = (operators: Partial<Record<Level, string>>) =>
  Object.entries(operators).flatMap(([level, keys]) =>
    keys.split(' ').map((key) => [key, level as Level] as const),
  )
const standard = levelsOf({
  or: 'or',
  and: 'and',
  is: 'is',
  comparison: '= <> != < > <= >=',
  predicate: 'not in between like',
  collate: 'collate',
})
const postgres = new Map([
  ...standard,
  ...levelsOf({
    is: 'isnull notnull',
    predicate: 'ilike similar',
    arithmetic: 'overlaps',
    postfix: ':: [ .',
  }),
])
const mysql = new Map([
  ...standard,
  ...levelsOf({
    or: '||',
    xor: 'xor',
    and: '&&',
    comparison: '<=>',
    predicate: 'regexp rlike',
    arithmetic: 'div mod',
  }),
])

function nextLevel(sql: Reader): Level | undefined {
  const { key, type } = sql.peek()
  const level = (sql.isPostgres ? postgres : mysql).get(key)
  if (level || type === 'symbol') return level
  if (sql.at('member', 'of') || sql.at('sounds', 'like')) return 'predicate'
  if (type === 'operator' || sql.at('at', 'time', 'zone') || sql.at('operator', '('))
    return 'arithmetic'
  return undefined
}

const atQuantifier = (sql: Reader) => sql.atAny('any', 'some', 'all') && sql.peek(1).key === '('

function readRight(sql: Reader, level: Level): Expression {
  if (!atQuantifier(sql)) return sql.expression(precedence[level])
  sql.next()
  return readOperand(sql)
}

/** One node for a whole chain, so that a long one does not make the tree deep. */
function readChain(sql: Reader, left: Expression, level: Level): Expression {
  const operands = [left]
  while (nextLevel(sql) === level) {
    if (sql.take('operator')) sql.skipConstantGroup()
    else if (!sql.take('at', 'time', 'zone')) sql.next()
    operands.push(readRight(sql, level))
  }
  return operation(level === 'and' || level === 'or' ? level : 'other', operands)
}

function readIs(sql: Reader, left: Expression): Expression {
  if (sql.take('isnull') || sql.take('is', 'null')) return operation('is null', [left])
  if (sql.take('notnull') || sql.take('is', 'not', 'null')) return operation('is not null', [left])
  sql.expect('is')
  sql.take('not')
  if (sql.take('distinct', 'from')) return operation('other', [left, sql.expression(precedence.is)])
  if (sql.take('json')) sql.takeAny('value', 'scalar', 'array', 'object')
  else if (!sql.takeAny('true', 'false', 'unknown', 'document', 'normalized')) sql.fail()
  return operation('other', [left])
}

function readComparison(sql: Reader, left: Expression): Expression {
  const { key } = sql.next()
  const operator = comparisonOperator(sql, key)
  return operation(operator, [left, readRight(sql, 'comparison')])
}

/** Only `=` and `= ANY` can restrict a key. Unlike a `comparison`, the `other` forms can hold for a null. */
function comparisonOperator(sql: Reader, key: string): '=' | 'any' | 'comparison' | 'other' {
  if (atQuantifier(sql)) return key === '=' && !sql.at('all') ? 'any' : 'other'
  if (key === '=') return '='
  return key === '<=>' ? 'other' : 'comparison'
}

function readPredicate(sql: Reader, left: Expression): Expression {
  if (sql.take('in')) {
    const list = atSubquery(sql)
      ? [readSubquery(sql)]
      : sql.parenthesized(() => sql.list(() => sql.expression()))
    return operation('in', [left, ...list])
  }
  if (sql.take('between')) {
    if (sql.isPostgres) sql.takeAny('symmetric', 'asymmetric')
    const low = sql.expression(precedence.not)
    sql.expect('and')
    return operation('comparison', [left, low, sql.expression(precedence.predicate)])
  }
  const isTaken =
    sql.takeAny('like', 'ilike', 'regexp', 'rlike') ||
    sql.take('similar', 'to') ||
    sql.take('member', 'of')
  if (!isTaken) sql.expect('sounds', 'like')
  const operator = atQuantifier(sql) ? 'other' : 'comparison'
  const operands = [left, readRight(sql, 'predicate')]
  if (sql.take('escape')) operands.push(sql.expression(precedence.predicate))
  return operation(operator, operands)
}

function readPostfix(sql: Reader, operand: Expression): Expression {
  if (sql.take('::')) return { kind: 'cast', operand, type: readType(sql) }
  const operands = [operand]
  const { key } = sql.next()
  if (key === '[') {
    // A subscript, or a slice such as `[1:2]`.
    while (!sql.take(']')) {
      if (!sql.take(':')) operands.push(sql.expression())
    }
    return operation('other', operands)
  }
  if (sql.take('*')) return operation('fields', operands)
  sql.label()
  return operation('other', operands)
}

function readOperator(sql: Reader, left: Expression, level: Level): Expression {
  switch (level) {
    case 'is':
      return readIs(sql, left)
    case 'comparison':
      return readComparison(sql, left)
    case 'predicate':
      return sql.take('not')
        ? operation('not', [readPredicate(sql, left)])
        : readPredicate(sql, left)
    case 'postfix':
      return readPostfix(sql, left)
    case 'collate':
      sql.next()
      if (sql.peek().type === 'string') sql.next()
      else sql.path()
      return operation('collate', [left])
    default:
      return readChain(sql, left, level)
  }
}

export function readExpression(sql: Reader, above = 0): Expression {
  let left = readOperand(sql)
  for (let depth = 1; ; depth++) {
    const level = nextLevel(sql)
    if (!level || precedence[level] <= above) return left
    sql.checkDepth(depth)
    left = readOperator(sql, left, level)
  }
}
