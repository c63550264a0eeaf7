/**
 * A MERGE of Postgres runs in the default database if it needs no other. The parser has no tree for it, so routing judges a DELETE
 * of its target that uses every table and function whose name is in its text.
 */
import { codeOf, nameInCode } from '../guard/direct-writes.ts'
import { checkUnsharded, resolveCall } from '../routing/execute.ts'
import { routeOf } from '../routing/route.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type { ParsedStatement, Write } from '../sql/syntax/tree.ts'
import { StatementAccess, sendUnsharded } from './access/access.ts'
import { factsOf } from './statement-facts.ts'
import type { SessionState } from './transaction.ts'

interface Named {
  readonly kind: 'table' | 'function'
  readonly word: string
  readonly sql: string
}

const namedSql = `SELECT * FROM (
    SELECT 'table' AS kind, relname AS name, oid::regclass::text AS sql FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'p', 'v', 'm', 'f')
    UNION SELECT 'function', proname, quote_ident(proname) FROM pg_proc WHERE oid >= 16384
  ) AS named, lower(regexp_replace(name, '[^A-Za-z0-9_]', '_', 'g')) AS word WHERE word = ANY($1)`

export async function executeMerge(session: SessionState, request: SqlRequest): Promise<SqlResult> {
  const { set, client, parser, open } = session.context
  const code = codeOf(request.text, 'postgres')
  const words = [...new Set(code.match(/\w+/g))]
  const spread = [...set.logicalTables.keys(), ...set.tables.keys(), ...set.broadcast].find(
    (table) => words.includes(nameInCode(table)),
  )
  if (spread)
    throw unsupportedSql(
      `The MERGE names ${spread}, which is in several databases`,
      'Use INSERT … ON CONFLICT, or run it in shard(key).transaction() or each()',
    )
  const [, targetWord] = /merge into (?:only )?(?:\w+ ?\. ?)*(\w+)/.exec(code) ?? []
  const found = await sendUnsharded(session, { text: namedSql, values: [words] }, false)
  const named = client.rowsOf(found) as readonly Named[]
  const tables = named.filter(({ kind }) => kind === 'table')
  const calls = named.filter(
    ({ kind, word }) => kind === 'function' && new RegExp(`\\b${word} ?\\(`).test(code),
  )
  const sources = tables.map(({ sql }, at) => `${sql} AS holdfast_${at}`)
  const conditions = ['true', ...calls.map(({ sql }) => `${sql}() IS NULL`)]
  let wasSharded = false
  for (const target of tables.filter(({ word }) => word === targetWord)) {
    const text = `DELETE FROM ${target.sql} USING ${sources} WHERE ${conditions.join(' AND ')}`
    const [probe] = (await parser())(text) as [ParsedStatement<Write>]
    const access = new StatementAccess(session, await open(), factsOf(probe))
    const call = await resolveCall(access, probe, { text, values: [] })
    if (routeOf(call, access).kind !== 'unsharded')
      throw unsupportedSql(
        `The MERGE writes ${target.sql}, which is in several databases`,
        'Use INSERT … ON CONFLICT',
      )
    if (await checkUnsharded(call)) wasSharded = true
  }
  return sendUnsharded(session, request, true, !wasSharded)
}
