/** INSERT, UPDATE, DELETE and WITH. */
import { readColumnAliases, readFrom, readTable, readTableName } from './from.ts'
import { readOutputs, readQueryBody } from './queries.ts'
import {
  atSubquery,
  operation,
  type Reader,
  readClause,
  readItem,
  readOrder,
  readQuery,
} from './reader.ts'
import type {
  Assignment,
  ColumnReference,
  Expression,
  From,
  Identifier,
  Insert,
  Query,
  TableReference,
  UpdateOrDelete,
  With,
  Write,
} from './tree.ts'
import { joinedItems } from './walk.ts'

function readReturning(sql: Reader) {
  if (!sql.take('returning')) return []
  // Postgres 18 can rename `old` and `new`, which routing takes for unknown under any name.
  if (sql.isPostgres && sql.take('with')) sql.skip()
  return readOutputs(sql)
}

const readOptions = (sql: Reader) =>
  sql.isPostgres ? [] : sql.skipAny('low_priority', 'high_priority', 'ignore')
const lastName = ({ path }: ColumnReference) => path.at(-1) as Identifier

function readTarget(sql: Reader): ColumnReference {
  // On Postgres, `a.b` would be a field of the column `a`.
  return {
    kind: 'column',
    start: sql.start,
    path: sql.isPostgres ? [sql.name()] : sql.path(),
    end: sql.end,
  }
}

function readAssignments(sql: Reader): Assignment[] {
  return sql.list(() => {
    const columns = sql.at('(') ? sql.group(() => readTarget(sql)) : [readTarget(sql)]
    const subscripts: Expression[] = []
    while (sql.take('[')) {
      subscripts.push(sql.expression())
      sql.expect(']')
    }
    if (!sql.take(':=')) sql.expect('=')
    const value = readItem(sql)
    if (subscripts.length === 0) return { columns, value }
    return {
      columns,
      value: { ...value, expression: operation('other', [...subscripts, value.expression]) },
    }
  })
}

function readOnConflict(sql: Reader): Insert['conflict'] {
  if (!sql.take('on', 'conflict')) return undefined
  const target = sql.at('(') ? sql.group(() => sql.expression()) : []
  const constraint = sql.take('on', 'constraint') ? sql.name() : undefined
  const predicate = readClause(sql, 'where')
  const action = sql.take('do', 'nothing') ? 'ignore' : 'update'
  const assignments = sql.take('do', 'update', 'set') ? readAssignments(sql) : []
  const conditions = [predicate, readClause(sql, 'where')].filter((item) => item !== undefined)
  return { action, target, constraint, assignments, conditions }
}

function readOnDuplicate(
  sql: Reader,
  action: 'ignore' | 'replace' | undefined,
): Insert['conflict'] {
  const alias = sql.take('as') ? sql.name() : undefined
  const clause = { target: [], alias, assignments: [], conditions: [] }
  if (!sql.take('on', 'duplicate', 'key', 'update')) return action && { ...clause, action }
  return { ...clause, action: 'update', assignments: readAssignments(sql) }
}

function readRows(sql: Reader): Pick<Insert, 'columns' | 'source'> {
  if (sql.take('set')) {
    const { start } = sql
    const assignments = readAssignments(sql)
    const rows = [{ start, end: sql.end, cells: assignments.map(({ value }) => value) }]
    return {
      columns: assignments.flatMap(({ columns }) => columns.map(lastName)),
      source: { kind: 'values', start, end: sql.end, rows, samples: rows, order: [], extras: [] },
    }
  }
  const columns = sql.at('(') && !atSubquery(sql) ? sql.group(() => lastName(readTarget(sql))) : []
  sql.take('overriding', 'system', 'value')
  return { columns, source: sql.take('default', 'values') ? undefined : readQuery(sql) }
}

function readInsert(sql: Reader): Insert {
  const { start, key } = sql.next()
  const ignore = readOptions(sql).includes('ignore') ? 'ignore' : undefined
  sql.take('into')
  const table = { ...readTableName(sql), alias: sql.take('as') ? sql.name() : undefined }
  const rows = readRows(sql)
  const conflict = sql.isPostgres
    ? readOnConflict(sql)
    : readOnDuplicate(sql, key === 'replace' ? key : ignore)
  return {
    kind: 'insert',
    start,
    table,
    ...rows,
    conflict,
    returning: readReturning(sql),
    end: sql.end,
  }
}

function readFilter(sql: Reader) {
  return {
    where: readClause(sql, 'where'),
    order: readOrder(sql),
    limit: readClause(sql, 'limit'),
    returning: readReturning(sql),
    end: sql.end,
  }
}

/** The table with this alias, or the first one. */
function targetIn(sql: Reader, from: From, target: Identifier | undefined): TableReference {
  const tables = from.items.flatMap(joinedItems).filter((item) => item.kind === 'table')
  return (
    tables.find(({ alias, name }) => !target || (alias ?? name).name === target.name) ?? sql.fail()
  )
}

function readUpdate(sql: Reader): UpdateOrDelete {
  const { start } = sql.next()
  readOptions(sql)
  const targets = readFrom(sql)
  sql.expect('set')
  const assignments = readAssignments(sql)
  const isJoined = targets.items.flatMap(joinedItems).length > 1
  // In a join of MySQL, the first assignment tells which table is written.
  const alias = isJoined ? assignments[0]?.columns[0]?.path.at(-2) : undefined
  const table = targetIn(sql, targets, alias)
  let from: From | undefined
  if (isJoined) from = targets
  else if (sql.take('from')) from = readFrom(sql)
  return { kind: 'update', start, table, assignments, from, ...readFilter(sql) }
}

function readDelete(sql: Reader): UpdateOrDelete {
  const { start } = sql.next()
  sql.take('quick')
  readOptions(sql)
  // MySQL has both `DELETE FROM t USING t JOIN u` and `DELETE t FROM t JOIN u`.
  const hasFrom = sql.take('from')
  const target = readTable(sql)
  sql.take('.', '*')
  if (!hasFrom) sql.expect('from')
  const from = !hasFrom || sql.take('using') ? readFrom(sql) : undefined
  const table = from && !sql.isPostgres ? targetIn(sql, from, target.name) : target
  return { kind: 'delete', start, table, assignments: [], from, ...readFilter(sql) }
}

/** @returns the column that the clause adds. */
function readSearch(sql: Reader): Identifier[] {
  if (!sql.take('search')) return []
  sql.takeAny('breadth', 'depth')
  sql.expect('first', 'by')
  sql.list(() => sql.name())
  sql.expect('set')
  return [sql.name()]
}

/** @returns the columns that the clause adds. MariaDB's form adds none. */
function readCycle(sql: Reader): Identifier[] {
  if (!sql.take('cycle')) return []
  sql.list(() => sql.name())
  if (!sql.isPostgres && sql.take('restrict')) return []
  sql.expect('set')
  const mark = sql.name()
  // The grammar allows only constants after TO and DEFAULT.
  while (!sql.take('using')) sql.skip()
  return [mark, sql.name()]
}

function readWith(sql: Reader): With {
  const { start } = sql.next()
  const isRecursive = sql.take('recursive')
  const tables = sql.list(() => {
    const name = sql.name()
    const columnAliases = readColumnAliases(sql)
    sql.expect('as')
    sql.skipAny('not', 'materialized')
    const body = sql.parenthesized(() => sql.queryOrWrite())
    const addedColumns = [...readSearch(sql), ...readCycle(sql)]
    return { start: name.start, end: sql.end, name, columnAliases, body, addedColumns }
  })
  return { start, end: sql.end, isRecursive, tables }
}

export function readQueryOrWrite(sql: Reader): Query | Write {
  if (sql.atAny('insert', 'replace')) return readInsert(sql)
  if (sql.at('update')) return readUpdate(sql)
  if (sql.at('delete')) return readDelete(sql)
  if (!sql.at('with')) return readQueryBody(sql)
  const clause = readWith(sql)
  const body = sql.queryOrWrite()
  return body.with ? sql.fail() : { ...body, with: clause, start: clause.start, end: sql.end }
}
