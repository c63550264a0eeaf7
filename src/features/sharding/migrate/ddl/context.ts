/** What the expansion of DDL knows about tables, and what it produces. */

import type { Dialect } from '../../database/dialects.ts'
import type { Definition } from '../../definition.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { render } from '../../sql/syntax/render.ts'
import {
  isName,
  keywords,
  type Token,
  type TokenCursor,
  type TokenizedStatement,
} from '../../sql/syntax/tokens.ts'
import type { Edit, Identifier, Span } from '../../sql/syntax/tree.ts'

/** An index, constraint, trigger, sequence or partition of a table. `any sequence` also lists those that no table owns. */
export interface SchemaObject {
  readonly kind: string
  readonly name: string
  readonly table: string
}

export interface DdlContext {
  readonly definition: Definition
  readonly dialect: Dialect
  /** The names that the schema of the sharded tables has in the databases. */
  readonly schemas: readonly string[]
  readonly objects: readonly SchemaObject[]
  /** The statement belongs to the history, of which only the result is checked. */
  readonly isHistory?: true
}

export interface PhysicalDdl {
  readonly text: string
  /** `others` are all databases but the default one. */
  readonly on: 'all' | 'default' | 'others'
  /** The physical table that it changes. */
  readonly table?: string | undefined
  /** The index that it builds. */
  readonly index?: string | undefined
  /** The statements inside a DO block. */
  readonly inner?: readonly ExpandedDdl[]
}

export interface ExpandedDdl {
  readonly ddl: TokenizedStatement
  readonly expanded: readonly PhysicalDdl[]
}

export interface NamedTable extends Span {
  readonly name: string
  readonly kind: 'sharded' | 'broadcast' | 'unsharded'
  readonly physical: readonly string[]
}

export const useEach = 'Run it with each(), which gives you every database and its physical tables'

export function tableAt(
  { definition, schemas, objects }: DdlContext,
  path: readonly Identifier[],
): NamedTable {
  const { name, end } = path.at(-1) as Identifier
  const table = { name, start: (path[0] as Identifier).start, end, physical: [name] }
  const schema = path.at(-2)?.name
  if (schema !== undefined && !schemas.includes(schema)) return { ...table, kind: 'unsharded' }
  const split = definition.tableShards.get(name)
  if (split) return { ...table, kind: 'sharded', physical: split.names }
  const root =
    objects.find((object) => object.kind === 'partition' && object.name === name)?.table ?? name
  if (definition.tables.has(root)) return { ...table, kind: 'sharded' }
  return { ...table, kind: definition.broadcast.includes(root) ? 'broadcast' : 'unsharded' }
}

export const isSplit = ({ name, physical }: NamedTable): boolean => physical[0] !== name

export function skipIfExists(sql: TokenCursor): void {
  if (!sql.take('if', 'not', 'exists')) sql.take('if', 'exists')
}

/** On Postgres, `ONLY t` excludes the table's descendants, and `t *` includes them, as `t` does. */
export function readTablePath(sql: TokenCursor): readonly Identifier[] {
  skipIfExists(sql)
  if (sql.isPostgres) sql.take('only')
  const path = sql.path()
  if (sql.isPostgres) sql.take('*')
  return path
}

export const readTable = (context: DdlContext, sql: TokenCursor): NamedTable =>
  tableAt(context, readTablePath(sql))

/** The sharded tables that the rest of the statement may name. */
export function mentionedTables({ definition }: DdlContext, sql: TokenCursor): string[] {
  return sql.tokens
    .slice(sql.position)
    .filter((token, at) => isName(token) && sql.peek(at - 1).key !== 'as')
    .map(({ value }) => value)
    .filter((name) => definition.logicalTables.has(name) || definition.tables.has(name))
}

const beforeTable = keywords('from join into update using table only')

/**
 * The history keeps all rows of a table in its first table shard. These edits name that one in a query or write.
 * @param offsets of further names that are known to be tables.
 */
export function firstTableEdits(
  { definition, dialect }: Pick<DdlContext, 'definition' | 'dialect'>,
  tokens: readonly Token[],
  offsets: readonly (number | undefined)[] = [],
): Edit[] {
  return tokens.flatMap((token, at) => {
    const first = isName(token) ? definition.tableShards.get(token.value)?.names[0] : undefined
    const before = tokens[at - (tokens[at - 1]?.key === '.' ? 3 : 1)]?.key ?? ''
    const isTable =
      beforeTable.has(before) || tokens[at + 1]?.key === '.' || offsets.includes(token.start)
    if (!first || !isTable) return []
    return { start: token.start, end: token.end, text: dialect.quote(first) }
  })
}

export function edited(sql: TokenCursor, edits: readonly Edit[] = []): string {
  const span = { start: sql.tokens[0]?.start ?? 0, end: sql.tokens.at(-1)?.end ?? 0 }
  return render({ text: sql.text, parameters: [] }, [], edits, [span]).text
}

/** @throws {InvalidArgumentError} the referenced row can be in another database or table. */
export function requireLocalReference(
  { definition }: DdlContext,
  child: NamedTable,
  parent: NamedTable,
): void {
  const subject = `A foreign key from the ${child.kind} table ${child.name} to the ${parent.kind} table ${parent.name}`
  if (parent.kind !== 'broadcast' && parent.kind !== child.kind)
    throw unsupportedSql(
      `${subject} would cross databases`,
      `Shard both by the same key, broadcast ${parent.name}, or leave the foreign key out`,
    )
  if (!isSplit(parent)) return
  const from = definition.tableShards.get(child.name)
  const to = definition.tableShards.get(parent.name)
  const areAlike =
    from?.names.length === to?.names.length &&
    from?.by === to?.by &&
    String(from?.inShardKey) === String(to?.inShardKey)
  if (areAlike) return
  throw unsupportedSql(
    `${subject} would cross table shards`,
    'Give both the same tableShards, or leave the foreign key out',
  )
}
