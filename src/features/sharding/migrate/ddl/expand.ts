/**
 * Expands one statement of logical DDL to statements for physical tables and databases.
 *
 * `expandDdl`, at the end, reads the verb and the kind of object. Each other `expand…` function takes the cursor after them.
 * An object of a sharded or broadcast table goes to all databases, once for each table shard, and an object of another table
 * goes to the default database. What it does not recognize is refused, never guessed.
 */
import { unsupportedSql } from '../../sql/refusal.ts'
import { isName, keywords, type TokenCursor } from '../../sql/syntax/tokens.ts'
import type { Identifier } from '../../sql/syntax/tree.ts'
import { logicalName, physicalName } from '../names.ts'
import {
  type DdlContext,
  edited,
  firstTableEdits,
  mentionedTables,
  type NamedTable,
  type PhysicalDdl,
  readTable,
  skipIfExists,
  tableAt,
  useEach,
} from './context.ts'
import { requireRenamable, TableStatement } from './table-statement.ts'

/** Objects that belong to no table, and that every database needs. */
const sharedObjects = keywords(
  'type domain schema extension function procedure routine aggregate operator collation cast text default',
)

const asWritten = (sql: TokenCursor, on: PhysicalDdl['on']): PhysicalDdl[] => [
  { on, text: edited(sql) },
]

/** The body of a function can name a table that only the default database has, so only that one checks it. */
function expandShared(sql: TokenCursor, command: string): PhysicalDdl[] {
  const all = asWritten(sql, 'all')
  if (!sql.isPostgres || !/^create (function|procedure)$/.test(command)) return all
  return [{ on: 'others', text: 'SET LOCAL check_function_bodies = off' }, ...all]
}

function skipPast(sql: TokenCursor, key: string): boolean {
  while (!sql.isDone && !sql.at(key)) sql.skip()
  return sql.take(key)
}

/** One statement for all tables of the list, because they can refer to each other. */
function expandList(context: DdlContext, sql: TokenCursor): PhysicalDdl[] {
  const tables = sql.list(() => readTable(context, sql))
  const shared = tables.filter(({ kind }) => kind !== 'unsharded')
  if (shared.length === 0) return [{ on: 'default', table: tables[0]?.name, text: edited(sql) }]
  const span = { start: (tables[0] as NamedTable).start, end: sql.end }
  const namesOf = ({ kind, start, end, physical }: NamedTable) =>
    kind === 'unsharded' ? sql.text.slice(start, end) : physical.map(context.dialect.quote)
  const statement = (on: PhysicalDdl['on'], listed: NamedTable[]) => ({
    on,
    table: shared[0]?.physical[0],
    text: edited(sql, [{ ...span, text: listed.flatMap(namesOf).join(', ') }]),
  })
  if (shared.length === tables.length) return [statement('all', tables)]
  return [statement('default', tables), statement('others', shared)]
}

/** `name … ON table`, for indexes, triggers, policies and constraints. */
function expandOnTable(
  context: DdlContext,
  sql: TokenCursor,
  verb: string,
  kind: string,
): PhysicalDdl[] {
  const name = sql.at('on') ? undefined : (sql.path().at(-1) as Identifier)
  skipPast(sql, 'on')
  const table = readTable(context, sql)
  const statement = new TableStatement(context, sql, table)
  const other = mentionedTables(context, sql).find(
    (name) => context.definition.tableShards.has(name) || table.kind !== 'sharded',
  )
  if (other && kind === 'trigger' && !sql.isPostgres)
    throw unsupportedSql(`A trigger on ${table.name} cannot reach all rows of ${other}`, useEach)
  // Its name must be unique in the schema, and not only in its table.
  const isGlobal = kind === (sql.isPostgres ? 'index' : 'trigger')
  if (name && verb !== 'create') statement.refer(name)
  else if (name && isGlobal) statement.define(name)
  return statement.readExpressions().expand(verb === 'create' ? name : undefined)
}

/** The table of an object that a statement names alone. Its span is empty. */
function findOwner(
  context: DdlContext,
  kind: string,
  path: readonly Identifier[],
): NamedTable | undefined {
  const { name } = path.at(-1) as Identifier
  for (const object of context.objects.filter((object) => object.kind === kind)) {
    const table =
      object.name === name ? object.table : logicalName(context.definition, object.table)
    if (object.name === physicalName(name, table, object.table))
      return {
        ...tableAt(context, [...path.slice(0, -1), { name: table, start: 0, end: 0 }]),
        start: 0,
      }
  }
  return undefined
}

/** For an index, sequence or trigger that is named without its table. The catalog says which table owns it. */
function expandOwned(context: DdlContext, sql: TokenCursor, kind: string): PhysicalDdl[] {
  const path = sql.path()
  if (sql.at(','))
    throw unsupportedSql(
      `Each ${kind} of the list can belong to another table`,
      'Write one statement for each',
    )
  const renamed = sql.take('rename', 'to') ? sql.name() : undefined
  if (renamed) requireRenamable(tableAt(context, [...path.slice(0, -1), renamed]))
  const hasOwner = skipPast(sql, 'owned') && sql.take('by')
  const column = hasOwner ? sql.path() : []
  const owner = findOwner(context, kind, path)
  if (column.length > 1) {
    // One sequence serves all table shards, and is dropped with the first.
    const table = tableAt(context, column.slice(0, -1))
    return new TableStatement(context, sql, table).expand().slice(0, 1)
  }
  // Every database has the sequences that no table owns. With IF EXISTS, it does no harm if a database lacks the object.
  if (!owner) return asWritten(sql, kind === 'sequence' || isOptional(sql) ? 'all' : 'default')
  const statement = new TableStatement(context, sql, owner)
  for (const name of [path.at(-1), renamed]) if (name) statement.define(name)
  return statement.expand()
}

const isOptional = ({ tokens }: TokenCursor) => tokens.some(({ key }) => key === 'exists')

/** A view of sharded tables exists in every database, and shows the rows of that one. */
function expandView(
  context: DdlContext,
  sql: TokenCursor,
  verb: string,
  isMaterialized: boolean,
): PhysicalDdl[] {
  if (verb === 'drop' && !isMaterialized) {
    const text = `DROP VIEW IF EXISTS ${sql.text.slice(sql.start, sql.tokens.at(-1)?.end)}`
    return [...asWritten(sql, 'default'), { on: 'others', text }]
  }
  if (context.isHistory)
    return [{ on: 'default', text: edited(sql, firstTableEdits(context, sql.tokens)) }]
  const tables = mentionedTables(context, sql)
  const partial = tables.find((name) => isMaterialized || context.definition.tableShards.has(name))
  if (partial) throw unsupportedSql(`A view would have only some rows of ${partial}`, useEach)
  return asWritten(sql, tables.length > 0 ? 'all' : 'default')
}

function expandGrant(context: DdlContext, sql: TokenCursor): PhysicalDdl[] {
  if (!sql.isPostgres || !skipPast(sql, 'on') || sql.at('database'))
    throw unsupportedSql(
      'This privilege belongs to a server, which several shards can share',
      useEach,
    )
  if (sql.take('sequence')) return expandOwned(context, sql, 'sequence')
  if (sql.at('all') || sharedObjects.has(sql.peek().key)) return asWritten(sql, 'all')
  sql.take('table')
  return expandList(context, sql)
}

function expandRename(context: DdlContext, sql: TokenCursor): PhysicalDdl[] {
  do requireRenamable(readTable(context, sql))
  while (sql.takeAny('to', ','))
  return asWritten(sql, 'default')
}

function readObjectKind(sql: TokenCursor): string {
  sql.skipAny(
    'on',
    'or',
    'replace',
    'unique',
    'fulltext',
    'spatial',
    'unlogged',
    'recursive',
    'online',
  )
  if (sql.atAny('definer', 'algorithm', 'sql'))
    while (!sql.atAny('view', 'trigger', 'function', 'procedure', 'event')) sql.next()
  if (sql.take('constraint', 'trigger')) return 'trigger'
  if (sql.take('materialized', 'view')) return 'materialized view'
  const { key } = sql.next()
  return key === 'schema' && !sql.isPostgres ? 'database' : key
}

/** Postgres lets ALTER TABLE name an index or a sequence, as `pg_dump` does. It leaves the cursor at the name. */
function alteredKind(context: DdlContext, sql: TokenCursor): string {
  sql.take('only')
  const { position } = sql
  const path = sql.path()
  sql.position = position
  const schema = path.at(-2)?.name
  if (schema !== undefined && !context.schemas.includes(schema)) return 'table'
  if (findOwner(context, 'index', path)) return 'index'
  const isSequence = ['sequence', 'any sequence'].some((kind) => findOwner(context, kind, path))
  return isSequence ? 'sequence' : 'table'
}

function expandTable(context: DdlContext, sql: TokenCursor, verb: string): PhysicalDdl[] {
  if (verb === 'rename') return expandRename(context, sql)
  if (verb === 'drop' || (verb === 'truncate' && sql.isPostgres)) return expandList(context, sql)
  const kind = verb === 'alter' && sql.isPostgres ? alteredKind(context, sql) : 'table'
  if (kind !== 'table') return expandOwned(context, sql, kind)
  return new TableStatement(context, sql, readTable(context, sql)).readDefinitions().expand()
}

/** Postgres lets ALTER INDEX rename a table, and ALTER VIEW and ALTER TYPE its columns. It leaves the cursor where it is. */
function requireNoTable(context: DdlContext, sql: TokenCursor, kind: string): void {
  if (!sql.isPostgres || !/(index|view|type)$/.test(kind) || !isName(sql.peek())) return
  const { position } = sql
  const table = readTable(context, sql)
  sql.position = position
  if (table.kind !== 'unsharded')
    throw unsupportedSql(
      `ALTER ${kind.toUpperCase()} names the ${table.kind} table ${table.name}`,
      'Use ALTER TABLE',
    )
}

/** @throws {InvalidArgumentError} */
export function expandDdl(context: DdlContext, sql: TokenCursor): PhysicalDdl[] {
  const verb = sql.next().key
  if (verb === 'grant' || verb === 'revoke') return expandGrant(context, sql)
  if (context.isHistory && sql.isPostgres) sql.skipAny('global', 'local', 'temp', 'temporary')
  const kind = verb === 'truncate' && !sql.at('table') ? 'table' : readObjectKind(sql)
  sql.take('concurrently')
  skipIfExists(sql)
  if (['temp', 'temporary', 'local', 'global'].includes(kind) || sql.peek().value === 'pg_temp')
    throw unsupportedSql(
      'A temporary object would exist on only one connection of one database',
      'Use it inside shard(key).transaction() or each()',
    )
  if (verb === 'alter') requireNoTable(context, sql, kind)
  if (sharedObjects.has(kind)) return expandShared(sql, `${verb} ${kind}`)
  if (kind === 'table') return expandTable(context, sql, verb)
  if (kind.endsWith('view')) return expandView(context, sql, verb, kind !== 'view')
  if (kind === 'column' && sql.peek(1).key === '.')
    return new TableStatement(context, sql, tableAt(context, sql.path().slice(0, -1))).expand()
  if (!['index', 'trigger', 'policy', 'constraint', 'sequence'].includes(kind))
    throw unsupportedSql(
      `${`${verb} ${kind}`.toUpperCase()} cannot be expanded to the shards`,
      useEach,
    )
  const hasTable = sql.tokens.slice(sql.position).some(({ key }) => key === 'on')
  return hasTable ? expandOnTable(context, sql, verb, kind) : expandOwned(context, sql, kind)
}
