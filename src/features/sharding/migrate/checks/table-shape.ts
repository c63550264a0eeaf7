/** What the catalog says about the columns and unique indexes of a table. */

import { textOf } from '../../../../core/sql/join/runner.ts'
import { quoteNames } from '../../database/literals.ts'
import type { Shard } from '../../database/shard.ts'
import { loadLexer } from '../../sql/syntax/parser.ts'
import { isName, type SqlDialect, TokenCursor } from '../../sql/syntax/tokens.ts'
import { ask } from '../connections.ts'

export interface ShapeColumn {
  readonly name: string
  /** On Postgres it identifies the column for good. */
  readonly position: number
  readonly type: string
  readonly collation: string
  /** On Postgres, whether different texts can be equal under its collation. */
  readonly isLoose: boolean
  /** Of a generated column. */
  readonly expression: string
  readonly isCounter: boolean
  readonly isNullByDefault: boolean
}

export interface UniqueIndex {
  /** The SQL of each column or expression, and the name of a plain column. */
  readonly parts: readonly {
    readonly text: string
    readonly column: string | undefined
    /** False for WITHOUT OVERLAPS, and for any operator but `=` in an exclusion constraint. */
    readonly isEquality: boolean
  }[]
  readonly condition: string
  /** On Postgres, it changes whenever the index is built again. */
  readonly file?: string
}

export interface TableShape {
  readonly columns: readonly ShapeColumn[]
  readonly indexes: readonly UniqueIndex[]
}

const columnsSql = {
  postgres: (
    names: string,
  ) => `SELECT owner, attname::text AS name, attnum AS at, format_type(atttypid, atttypmod) AS type,
      collname::text AS collated, (NOT collisdeterministic)::int AS loose,
      CASE WHEN attgenerated <> '' THEN pg_get_expr(adbin, adrelid) END AS expression,
      (attidentity <> '' OR pg_get_expr(adbin, adrelid) LIKE '%nextval(%')::int AS counter, 0 AS blank
    FROM unnest(ARRAY[${names}]) owner JOIN pg_attribute ON attrelid = to_regclass(quote_ident(owner))
    LEFT JOIN pg_collation c ON c.oid = attcollation LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
    WHERE attnum > 0 AND NOT attisdropped`,
  // MariaDB shows a missing default as the text NULL.
  mysql: (
    names: string,
  ) => `SELECT table_name AS owner, column_name AS name, ordinal_position AS at, column_type AS type,
      collation_name AS collated, 0 AS loose, generation_expression AS expression, extra LIKE '%auto_increment%' AS counter,
      is_nullable = 'YES' AND IFNULL(column_default, 'NULL') = 'NULL' AND extra = '' AS blank
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name IN (${names})`,
}

const postgresIndexes = (
  names: string,
): string => `SELECT owner, pg_relation_filenode(indexrelid)::text AS file,
    coalesce(pg_get_expr(indpred, indrelid), 'true') AS condition,
    coalesce((SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE indisexclusion AND conindid = indexrelid AND contype <> 'f'),
      pg_get_indexdef(indexrelid)) AS definition
  FROM unnest(ARRAY[${names}]) owner JOIN pg_index ON indrelid = to_regclass(quote_ident(owner)) AND (indisunique OR indisexclusion)`

/** Only SHOW CREATE TABLE has expressions and periods as SQL. */
async function readMysqlIndexes(shard: Shard, owner: string): Promise<Record<string, string>[]> {
  const [shown] = await ask(shard, `SHOW CREATE TABLE ${shard.dialect.quote(owner)}`)
  const definitions = textOf(shown?.['Create Table']).match(/(?<=^ {2})(UNIQUE|PRIMARY) KEY .*/gm)
  return (definitions ?? []).map((definition) => ({ owner, definition, condition: 'true' }))
}

/** Reads a column or expression, and skips its ordering, operator class and collation. */
function readPart(sql: TokenCursor): UniqueIndex['parts'][number] {
  const { start } = sql
  const name =
    isName(sql.peek()) || (sql.peek(1).key === '(' && !sql.at('(')) ? sql.label().name : undefined
  while (sql.take('.')) sql.label()
  const group = sql.start
  const hasGroup = sql.at('(')
  if (hasGroup) sql.skip()
  const isPrefix = hasGroup && name !== undefined && !sql.isPostgres
  const text = isPrefix
    ? `LEFT(${sql.text.slice(start, group)}, ${sql.text.slice(group, sql.end)})`
    : sql.text.slice(start, sql.end)
  let isEquality = true
  for (; !sql.atAny(',', ')'); sql.skip())
    if (sql.atAny('with', 'without')) isEquality = sql.peek(1).value === '='
  return { text, column: hasGroup && !isPrefix ? undefined : name, isEquality }
}

/** Omits the tables that do not exist. */
export async function readShapes(
  shard: Shard,
  tables: readonly string[],
): Promise<Map<string, TableShape>> {
  const engine = shard.dialect.name as SqlDialect
  const lexer = await loadLexer(engine)
  const columns = await ask(shard, columnsSql[engine](quoteNames(tables)))
  const indexes = engine === 'postgres' ? await ask(shard, postgresIndexes(quoteNames(tables))) : []
  const shapes = new Map<string, TableShape>()
  for (const table of new Set(columns.map(({ owner }) => textOf(owner)))) {
    const isOwn = ({ owner }: { readonly owner?: unknown }): boolean => textOf(owner) === table
    const own = engine === 'mysql' ? await readMysqlIndexes(shard, table) : indexes.filter(isOwn)
    shapes.set(table, {
      columns: columns.filter(isOwn).map((row) => ({
        name: textOf(row.name),
        position: Number(row.at),
        type: textOf(row.type).toLowerCase(),
        collation: textOf(row.collated ?? ''),
        isLoose: Number(row.loose) === 1,
        expression: textOf(row.expression ?? ''),
        isCounter: Number(row.counter) === 1,
        isNullByDefault: Number(row.blank) === 1,
      })),
      indexes: own.map(({ definition, condition, file }) => {
        const text = textOf(definition)
        const sql = new TokenCursor({ text, tokens: lexer.scan(text) }, engine)
        while (!sql.at('(')) sql.next()
        const parts = sql.group(() => readPart(sql))
        return { parts, condition: textOf(condition), ...(file ? { file: textOf(file) } : {}) }
      }),
    })
  }
  return shapes
}
