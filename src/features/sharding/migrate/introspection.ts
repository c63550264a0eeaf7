/**
 * ORMs read the catalog to write their DDL. A table with table shards is not in it, so a query that asks for one by name gets the
 * description of its first physical table, under the logical names.
 */

import type { PoolContext } from '../pool/context.ts'
import type { Send, SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { loadLexer } from '../sql/syntax/parser.ts'
import { isName, type Token, TokenCursor } from '../sql/syntax/tokens.ts'
import type { Edit, ParsedStatement } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'
import { edited } from './ddl/context.ts'
import { logicalName, physicalName } from './names.ts'

const tableColumn = /^((referenced_)?table_?name|relname)$/i
const nameColumn = /table|constraint|index|key_name|relname|conname|^name$/i
const known = new WeakMap<ParsedStatement, boolean>()

export function readsOnlyCatalog(statement: ParsedStatement, { set }: PoolContext): boolean {
  if (!known.has(statement)) {
    const tables = descendants(statement.tree).filter((node) => node.kind === 'table')
    const isCatalog = tables.every(({ schema, name }) =>
      /^(information_schema$|pg_)/i.test((schema ?? name).name),
    )
    known.set(statement, isCatalog && tables.length > 0 && !('table' in statement.tree))
  }
  return (
    known.get(statement) === true &&
    ![...set.logicalTables.keys()].some((name) => name.startsWith('pg_'))
  )
}

function toPhysical({ set, home }: PoolContext, sql: TokenCursor, values: unknown[]): Edit[] {
  const edits: Edit[] = []
  const constraints: Token[] = []
  let described: { table: string; first: string } | undefined
  for (const [at, token] of sql.tokens.entries()) {
    const { type, start, end } = token
    const before = sql.peek(at - 1)
    const column = before.key === '=' && !isName(token) ? sql.peek(at - 2).value : ''
    if (/^constraint_name$/i.test(column) && type === 'string' && /^\w+$/.test(token.value))
      constraints.push(token)
    const table = type === 'parameter' ? String(values[Number(token.value)]) : token.value
    const first = set.tableShards.get(table)?.names[0]
    const isShown =
      sql.atAny('show', 'desc', 'describe') && /^(desc|describe|from|in|table|\.)$/.test(before.key)
    if (
      first === undefined ||
      !(isShown || tableColumn.test(column) || sql.peek(at + 2).key === 'regclass')
    )
      continue
    described = { table, first }
    if (type === 'parameter') values[Number(token.value)] = first
    edits.push({
      start,
      end,
      text:
        type === 'parameter'
          ? sql.text.slice(start, end)
          : isShown
            ? home.dialect.quote(first)
            : `'${first}'`,
    })
  }
  if (described === undefined) return []
  for (const { value, start, end } of constraints)
    edits.push({
      start: sql.text.lastIndexOf('=', start),
      end,
      text: ` IN ('${value}', '${physicalName(value, described.table, described.first)}')`,
    })
  return edits
}

export async function introspect(
  context: PoolContext,
  request: SqlRequest,
  send: Send,
): Promise<SqlResult> {
  const { set, engine, client } = context
  if (set.tableShards.size === 0) return send(request)
  const sql = new TokenCursor(
    { text: request.text, tokens: (await loadLexer(engine)).scan(request.text) },
    engine,
  )
  const values = [...request.values]
  const edits = toPhysical(context, sql, values)
  if (edits.length === 0) return send(request)
  const result = await send({ ...request, text: edited(sql, edits), values })
  for (const row of client.rowsOf(result) as Record<string, unknown>[])
    for (const [column, cell] of Object.entries(row))
      if (typeof cell === 'string' && (Array.isArray(row) || nameColumn.test(column)))
        row[column] = logicalName(set, cell)
  return result
}
