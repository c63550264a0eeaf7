/** Tables, aliases and joins. */
import { readOperand } from './operands.ts'
import { atSubquery, type Reader, readClause, readSubquery, readType } from './reader.ts'
import { isName } from './tokens.ts'
import type {
  DerivedTable,
  From,
  FromItem,
  Identifier,
  Join,
  Span,
  TableReference,
} from './tree.ts'

export function readAlias(sql: Reader): Identifier | undefined {
  const isExplicit = sql.take('as')
  if (!sql.isPostgres && sql.peek().type === 'string') {
    const { value, start, end } = sql.next()
    return { name: value, start, end }
  }
  if (isExplicit) return sql.label()
  // These words are not reserved, but begin the next clause.
  if (!isName(sql.peek()) || sql.atAny('set', 'returning', 'window', 'offset')) return undefined
  return sql.name()
}

export function readColumnAliases(sql: Reader): Identifier[] {
  if (!sql.at('(')) return []
  return sql.group(() => {
    const name = sql.name()
    if (!sql.atAny(',', ')')) readType(sql)
    return name
  })
}

function readModifier(sql: Reader): Span[] {
  const { start } = sql
  if (sql.isPostgres) {
    if (!sql.take('tablesample')) return []
    sql.name()
    sql.skipConstantGroup()
    sql.take('repeatable')
  } else if (sql.takeAny('use', 'force', 'ignore'))
    sql.skipAny('index', 'key', 'for', 'join', 'order', 'group', 'by')
  else if (!sql.take('partition')) return []
  sql.skipConstantGroup()
  return [{ start, end: sql.end }]
}

/** A table without its alias. */
export function readTableName(sql: Reader): TableReference {
  const only =
    sql.isPostgres && sql.take('only') ? [{ start: sql.peek(-1).start, end: sql.end }] : []
  const { start } = sql
  const path = sql.path()
  if (path.length > 2) sql.fail()
  const name = path.at(-1) as Identifier
  return {
    kind: 'table',
    start,
    end: sql.end,
    schema: path.at(-2),
    name,
    columnAliases: [],
    modifiers: [...only, ...readModifier(sql)],
  }
}

export function readTable(sql: Reader): TableReference {
  const table = {
    ...readTableName(sql),
    alias: readAlias(sql),
    columnAliases: readColumnAliases(sql),
  }
  const modifiers = [...table.modifiers]
  for (let more = readModifier(sql); more.length > 0; more = readModifier(sql))
    modifiers.push(...more)
  return { ...table, modifiers }
}

function readDerived(sql: Reader): DerivedTable {
  const hasKeyword = sql.take('lateral')
  const source = sql.at('(') ? readSubquery(sql) : readOperand(sql)
  if (source.kind === 'column') sql.fail()
  sql.take('with', 'ordinality')
  if (sql.at('as', '(')) sql.next()
  // A function can refer to earlier tables without the keyword.
  const isLateral = hasKeyword || source.kind !== 'subquery'
  return {
    kind: 'derived',
    source,
    isLateral,
    alias: readAlias(sql),
    columnAliases: readColumnAliases(sql),
  }
}

function readNestedJoin(sql: Reader): FromItem {
  const { start, end, items } = sql.parenthesized(() => readFrom(sql))
  const join = items.reduce((left, right) => ({ kind: 'join', type: 'inner', left, right }))
  if (!sql.isPostgres || join.kind !== 'join') return join
  const alias = readAlias(sql)
  if (alias === undefined) return join
  return { ...join, named: { start, end, alias, columnAliases: readColumnAliases(sql) } }
}

function readFactor(sql: Reader): FromItem {
  if (sql.atAny('lateral', 'current_schema') || sql.at('(', 'values') || atSubquery(sql))
    return readDerived(sql)
  if (sql.at('(')) return readNestedJoin(sql)
  const nameTokens = sql.peek(1).key === '.' ? 3 : 1
  const isCall = sql.peek(nameTokens).key === '('
  return isCall ? readDerived(sql) : readTable(sql)
}

const atJoin = (sql: Reader) =>
  sql.atAny('join', 'inner', 'cross', 'left', 'right', 'full', 'natural', 'straight_join')

function readJoin(sql: Reader, left: FromItem): Join {
  const isNatural = sql.take('natural')
  const side = sql.takeAny('inner', 'cross', 'left', 'right', 'full')
  const type = side === undefined || side === 'cross' ? 'inner' : side
  sql.take('outer')
  if (!sql.take('straight_join')) sql.expect('join')
  if (isNatural) return { kind: 'join', type, left, right: readFactor(sql), using: 'natural' }
  if (sql.isPostgres && side === 'cross')
    return { kind: 'join', type, left, right: readFactor(sql) }
  // Where a condition is required, all joins before it belong to the right side.
  const needsCondition = sql.isPostgres || type !== 'inner'
  const right = needsCondition ? sql.nested(() => readJoins(sql)) : readFactor(sql)
  const using = sql.take('using') ? sql.group(() => sql.name()) : undefined
  const on = using || sql.at('on', 'duplicate', 'key') ? undefined : readClause(sql, 'on')
  if (!on && !using && type !== 'inner') sql.fail()
  return { kind: 'join', type, left, right, on, using }
}

function readJoins(sql: Reader): FromItem {
  let left = readFactor(sql)
  for (let depth = 1; atJoin(sql); depth++) {
    sql.checkDepth(depth)
    left = readJoin(sql, left)
  }
  return left
}

export function readFrom(sql: Reader): From {
  return { start: sql.start, items: sql.list(() => readJoins(sql)), end: sql.end }
}
