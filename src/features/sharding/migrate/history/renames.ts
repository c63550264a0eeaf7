/**
 * A rename in the history can give a table its table shards, or take them away. The first one has all rows, so it is renamed, and
 * the others are copied from it or dropped. Objects that have a name of their own in each table shard are created again.
 */
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Shard } from '../../database/shard.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { loadLexer } from '../../sql/syntax/parser.ts'
import {
  isName,
  type SqlDialect,
  TokenCursor,
  type TokenizedStatement,
} from '../../sql/syntax/tokens.ts'
import { ask } from '../connections.ts'
import {
  type DdlContext,
  edited,
  isSplit,
  type NamedTable,
  type PhysicalDdl,
  readTable,
} from '../ddl/context.ts'
import { expandDdl } from '../ddl/expand.ts'
import { logicalName } from '../names.ts'

/** A constraint, index, trigger or privilege of the physical table `owner`, with the SQL that drops and creates it. */
interface TableObject {
  readonly owner: string
  readonly drop: string
  readonly create: string
}

/** Foreign keys come first, because they depend on indexes. `drop` is null for what cannot be created again. */
const postgresObjects = `WITH own AS (SELECT to_regclass(quote_ident(?)) AS id)
  SELECT relname::text AS owner, dropping, creating FROM (
    SELECT (contype <> 'f')::int AS rank, conrelid AS id, format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname) AS dropping,
      format('ALTER TABLE %s ADD CONSTRAINT %I %s', conrelid::regclass, conname, pg_get_constraintdef(oid)) AS creating
    FROM pg_constraint, own WHERE id IN (conrelid, confrelid) AND contype IN ('f', 'p', 'u', 'x')
    UNION ALL SELECT 1, id, format('DROP INDEX %s', indexrelid::regclass), pg_get_indexdef(indexrelid) FROM pg_index, own
    WHERE indrelid = id AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype <> 'f')
    UNION ALL SELECT 1, id, format('DROP TRIGGER %I ON %s', tgname, id), pg_get_triggerdef(oid) FROM pg_trigger, own
    WHERE tgrelid = id AND NOT tgisinternal
    UNION ALL SELECT 1, id, '', format('GRANT %s ON %s TO %s', privilege_type, id, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
    FROM pg_class, own, aclexplode(relacl) WHERE oid = id AND grantee <> relowner
    UNION ALL SELECT 1, id, NULL, NULL FROM pg_class, own
    WHERE oid = id AND (relrowsecurity OR relkind <> 'r' OR EXISTS (SELECT FROM pg_policy WHERE polrelid = id))
  ) found JOIN pg_class ON oid = id ORDER BY rank`

async function readPostgresObjects(shard: Shard, table: string): Promise<TableObject[]> {
  return (await shard.run(shard.sql(postgresObjects, table))).rows.map((row) => {
    if (row.dropping === null)
      throw unsupportedSql(
        `${table} has partitions or row-level security, so a rename cannot change its table shards`,
        'Create a table of the new name, and copy the rows',
      )
    return { owner: textOf(row.owner), drop: textOf(row.dropping), create: textOf(row.creating) }
  })
}

async function readMysqlObjects(shard: Shard, table: string): Promise<TableObject[]> {
  const { quote } = shard.dialect
  const select = async (text: string) => (await shard.run(shard.sql(text, table))).rows
  const children =
    await select(`SELECT table_name AS name FROM information_schema.referential_constraints
    WHERE constraint_schema = DATABASE() AND referenced_table_name = ?`)
  const objects: TableObject[] = []
  for (const owner of new Set([table, ...children.map(({ name }) => textOf(name))])) {
    const [shown] = await ask(shard, `SHOW CREATE TABLE ${quote(owner)}`)
    const lines = textOf(shown?.['Create Table']).matchAll(
      /^ {2}(CONSTRAINT (`.+?`) (FOREIGN KEY|CHECK) .*?),?$/gm,
    )
    for (const [, definition = '', name] of lines) {
      if (owner !== table && !definition.includes(`REFERENCES ${quote(table)}`)) continue
      const alter = `ALTER TABLE ${quote(owner)}`
      objects.push({
        owner,
        drop: `${alter} DROP CONSTRAINT ${name}`,
        create: `${alter} ADD ${definition}`,
      })
    }
  }
  const triggers =
    await select(`SELECT trigger_name AS name, CONCAT(action_timing, ' ', event_manipulation) AS time, action_statement AS body
    FROM information_schema.triggers WHERE event_object_schema = DATABASE() AND event_object_table = ? ORDER BY action_order DESC`)
  for (const { name, time, body } of triggers) {
    const trigger = `TRIGGER ${quote(textOf(name))}`
    const create = `CREATE ${trigger} ${textOf(time)} ON ${quote(table)} FOR EACH ROW ${textOf(body)}`
    objects.push({ owner: table, drop: `DROP ${trigger}`, create })
  }
  return objects
}

/** Returns the two tables of `ALTER TABLE a RENAME TO b` or `RENAME TABLE a TO b`. */
function readRename(context: DdlContext, sql: TokenCursor): [NamedTable, NamedTable] | undefined {
  const isAlter = sql.take('alter', 'table')
  if (!isAlter && !sql.take('rename', 'table')) return undefined
  const from = readTable(context, sql)
  if (isAlter && !sql.take('rename')) return undefined
  if (!sql.takeAny('to', 'as') && sql.tokens.length > sql.position + 1) return undefined
  const to = readTable(context, sql)
  return sql.isDone ? [from, to] : undefined
}

/** @returns `undefined` for any other statement than such a rename. */
export async function expandRename(
  context: DdlContext,
  shard: Shard,
  ddl: TokenizedStatement,
): Promise<PhysicalDdl[] | undefined> {
  const { definition, dialect } = context
  const { quote } = dialect
  const engine = dialect.name as SqlDialect
  const [from, to] = readRename(context, new TokenCursor(ddl, engine)) ?? []
  if (from === undefined || to === undefined || !(isSplit(from) || isSplit(to))) return undefined
  const [first = '', ...dropped] = from.physical
  const [renamed = '', ...copies] = to.physical
  const lexer = await loadLexer(engine)
  const cursor = (text: string) => new TokenCursor({ text, tokens: lexer.scan(text) }, engine)

  /** Expands a statement from the catalog, as if the user had written it. */
  function expandAs(name: string, text: string): PhysicalDdl[] {
    const sql = cursor(text)
    const edits = sql.tokens.flatMap(({ start, end, value }, at) => {
      // The keyword before the name, which may have a schema.
      const before = sql.peek(at - (sql.peek(at - 1).key === '.' ? 3 : 1)).key
      const isObject = /^(table|on|references|constraint|index|trigger)$/.test(before)
      if (!isObject || !isName(sql.peek(at))) return []
      const isTable = value === first && /^(table|on|references)$/.test(before)
      const logical = isTable ? name : logicalName(definition, value)
      return logical === value ? [] : { start, end, text: quote(logical) }
    })
    return expandDdl(context, cursor(edited(sql, edits)))
  }

  const read = engine === 'postgres' ? readPostgresObjects : readMysqlObjects
  // The first table shard of a child stands for all.
  const objects = (await read(shard, first)).filter(({ owner }) =>
    [...definition.tableShards.values()].every(({ names }) => !names.slice(1).includes(owner)),
  )
  const model =
    engine === 'mysql' ? `LIKE ${quote(renamed)}` : `(LIKE ${quote(renamed)} INCLUDING ALL)`
  const physical = (table: string, text: string): PhysicalDdl => ({ on: 'all', table, text })
  return [
    ...objects.flatMap(({ drop }) => (drop === '' ? [] : expandAs(from.name, drop))),
    ...dropped.map((table) => physical(table, `DROP TABLE ${quote(table)}`)),
    physical(first, `ALTER TABLE ${quote(first)} RENAME TO ${quote(renamed)}`),
    ...copies.map((table) => physical(table, `CREATE TABLE ${quote(table)} ${model}`)),
    ...[...objects].reverse().flatMap(({ create }) => expandAs(to.name, create)),
  ]
}
