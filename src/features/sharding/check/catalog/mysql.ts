/**
 * Reads the objects of a MySQL or MariaDB database. Checks and generated columns cannot call stored functions there.
 */

import { sqlTokens } from '../../../../core/runtime/text/sql-lexer.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { dialects } from '../../database/dialects.ts'
import type { Steps } from '../../database/shard.ts'
import { type Code, type SchemaObjects, selectObjects } from './objects.ts'

const fact = (kind: string, fields: string): string =>
  `SELECT CONVERT(JSON_ARRAY('${kind}', JSON_OBJECT(${fields})) USING utf8mb4) COLLATE utf8mb4_bin AS fact`

function selects(names: string): string[] {
  const isPlaced = `table_schema = DATABASE() AND table_name IN (${names})`
  return [
    `${fact('relation', `'schema', table_schema, 'name', table_name, 'isVisible', true, 'kind', CASE table_type WHEN 'VIEW' THEN 'view' WHEN 'SEQUENCE' THEN 'sequence' ELSE 'table' END`)}
     FROM information_schema.tables WHERE table_schema = DATABASE()`,
    `${fact('column', `'table', table_name, 'name', column_name, 'position', ordinal_position, 'type', LOWER(CONVERT(column_type USING utf8mb4))`)}
     FROM information_schema.columns WHERE ${isPlaced}`,
    `${fact(
      'reference',
      `'name', constraint_name, 'position', ordinal_position, 'child', JSON_ARRAY(table_schema, table_name), 'column', column_name,
       'parent', JSON_ARRAY(referenced_table_schema, referenced_table_name), 'parentColumn', referenced_column_name`,
    )} FROM information_schema.key_column_usage WHERE table_schema = DATABASE() AND referenced_table_name IS NOT NULL
       AND (table_name IN (${names}) OR referenced_table_name IN (${names}))`,
    `${fact('code', `'kind', 'default', 'name', column_name, 'schema', table_schema, 'table', table_name, 'body', CONVERT(column_default USING utf8mb4)`)}
     FROM information_schema.columns WHERE ${isPlaced} AND column_default LIKE '%(%' /*!80000 AND extra LIKE '%DEFAULT_GENERATED%' */`,
    `${fact(
      'code',
      `'kind', 'trigger', 'name', trigger_name, 'schema', event_object_schema, 'table', event_object_table, 'event', event_manipulation,
       'body', IF(LEFT(trigger_name, 9) = 'holdfast_', '', NULLIF(action_statement, ''))`,
    )} FROM information_schema.triggers WHERE event_object_schema = DATABASE()`,
    `${fact('code', `'kind', 'view', 'name', table_name, 'schema', table_schema, 'table', table_name, 'body', NULLIF(view_definition, '')`)}
     FROM information_schema.views WHERE table_schema = DATABASE()`,
    `${fact('code', `'kind', 'function', 'routineType', routine_type, 'name', routine_name, 'schema', routine_schema, 'isVisible', true, 'body', NULLIF(routine_definition, '')`)}
     FROM information_schema.routines WHERE routine_schema = DATABASE() AND LEFT(routine_name, 9) <> 'holdfast_'`,
  ]
}

/**
 * The information_schema of MySQL drops the escapes of string literals. Then a literal has a backslash, takes in the end of a
 * statement, is followed by a word or another literal, or has no end.
 */
function hasLostEscapes(body: string): boolean {
  const padded = `${body} `
  return sqlTokens(padded, 'mysql').some(({ kind, text, start }) => {
    if (kind !== 'string') return false
    const rest = padded.slice(start + text.length)
    return /[\\;]/.test(text) || /^(?:[\w\x80-\uffff]|\s*['"]|$)/.test(rest)
  })
}

function* withExactBody(code: Code): Steps<Code> {
  const { kind, name, body, routineType = kind } = code
  if (!['trigger', 'function'].includes(kind) || !body || !hasLostEscapes(body)) return code
  const text = `SHOW CREATE ${routineType} ${dialects.mysql.quote(name)}`
  const { rows } = yield { text, values: [] }
  const definition = textOf(Object.values(rows[0] ?? {})[2])
  const start = definition.indexOf(body.slice(0, body.search(/['"]/) + 1))
  return start < 0 ? code : { ...code, body: definition.slice(start) }
}

function grantsTrigger(grant: string, schema: string): boolean {
  const [, pattern] = /\b(?:TRIGGER|ALL PRIVILEGES)\b.* ON [`"]?(.+?)[`"]?\./.exec(grant) ?? []
  // The name of the database can end in a wildcard.
  const [prefix = '', ...rest] = pattern?.replaceAll('\\', '').split(/[%*]/) ?? []
  return rest.length > 0 ? schema.startsWith(prefix) : schema === prefix
}

export function* readMysqlObjects(names: string): Steps<SchemaObjects> {
  const listed = yield* selectObjects('mysql', selects(names))
  const code: Code[] = []
  for (const one of listed.code) code.push(yield* withExactBody(one))
  const objects = { ...listed, code }
  if (objects.code.some(({ kind }) => kind === 'trigger')) return objects
  // Unlike information_schema, this includes the privileges of roles.
  const { rows } = yield { text: 'SHOW GRANTS', values: [] }
  const grants = rows.map((row) => textOf(Object.values(row)[0]))
  const schema = objects.relations[0]?.schema
  const hidesTriggers =
    schema !== undefined && !grants.some((grant) => grantsTrigger(grant, schema))
  return { ...objects, hidesTriggers }
}
