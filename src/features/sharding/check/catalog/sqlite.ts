/**
 * Reads the objects of a SQLite database. Its functions belong to the application, and it allows no query in a check or a default.
 */
import { sqlCode } from '../../../../core/runtime/text/sql-lexer.ts'
import type { Steps } from '../../database/shard.ts'
import { type Code, type SchemaObjects, selectObjects } from './objects.ts'

const fact = (kind: string, fields: string): string =>
  `SELECT json_array('${kind}', json_object(${fields})) AS fact`

function selects(names: string): string[] {
  const isPlaced = (name: string): string => `${name} COLLATE NOCASE IN (${names})`
  const columns = `FROM sqlite_master m, pragma_table_xinfo(m.name) c WHERE m.type = 'table' AND ${isPlaced('m.name')}`
  return [
    `${fact('relation', `'schema', 'main', 'name', name, 'isVisible', json('true'), 'kind', iif(sql LIKE 'CREATE VIRTUAL%', 'virtual table', type)`)}
     FROM sqlite_master WHERE type IN ('table', 'view')`,
    `${fact('column', `'table', m.name, 'name', c.name, 'position', cid, 'type', lower(c.type)`)} ${columns}`,
    `${fact('code', `'kind', 'default', 'name', c.name, 'schema', 'main', 'table', m.name, 'body', dflt_value`)} ${columns} AND dflt_value LIKE '%(%'`,
    `${fact(
      'reference',
      `'name', f.id, 'position', f.seq, 'child', json_array(m.name), 'column', f."from", 'parent', json_array(f."table"),
       'parentColumn', coalesce(f."to", (SELECT name FROM pragma_table_info(f."table") WHERE pk = f.seq + 1), '')`,
    )} FROM sqlite_master m, pragma_foreign_key_list(m.name) f WHERE m.type = 'table' AND (${isPlaced('m.name')} OR ${isPlaced('f."table"')})`,
    `${fact('code', `'kind', type, 'name', name, 'schema', 'main', 'table', tbl_name, 'body', sql`)}
     FROM sqlite_master WHERE type IN ('trigger', 'view') AND substr(name, 1, 9) <> 'holdfast_'`,
  ]
}

/** SQLite stores the whole CREATE statement. */
function withoutHeader(code: Code): Code {
  if (code.kind === 'default' || code.body === null) return code
  const start = sqlCode(code.body, 'sqlite').search(/\b(when|begin|as)\b/i)
  return { ...code, body: code.body.slice(Math.max(0, start)) }
}

export function* readSqliteObjects(names: string): Steps<SchemaObjects> {
  const objects = yield* selectObjects('sqlite', selects(names))
  return { ...objects, code: objects.code.map(withoutHeader) }
}
