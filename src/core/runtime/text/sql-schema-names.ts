/**
 * Puts Holdfast's Postgres objects into a schema by qualifying their names. A `search_path` would not do: it belongs to
 * the session, which a pooler shares, and to the user's transactions, which Holdfast joins.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { sqlTokens } from './sql-lexer.ts'

const reference = /\bpg_(?:table|function)_is_visible\(oid\)|(?<![\w.$])holdfast_[a-z]\w*/g

/** These are followed by a name that belongs to no schema, or to that of its table. */
const unqualified =
  /\b(?:create (?:unique )?index(?: concurrently)?(?: if not exists)?|as|constraint|listen|notify|of|publication|release|savepoint|to|trigger(?: if (?:not )?exists)?)\s+$/i
const takesName =
  /\b(?:nextval|setval|to_regclass|to_regproc|pg_get_serial_sequence|pg_sequence_last_value)\($/i

/**
 * Qualifies every table, sequence, function and row type whose name begins with `holdfast_`, also in function bodies,
 * and narrows catalog lookups to the schema. Applying it twice changes nothing more.
 */
export function inSchema(text: string, schema: string | undefined): string {
  if (schema === undefined) return text
  const before = (at: number): string => text.slice(Math.max(0, at - 60), at)
  function qualify(match: string, at: number): string {
    if (match.startsWith('holdfast_'))
      return unqualified.test(before(at)) ? match : `"${schema}".${match}`
    const column = match.startsWith('pg_table') ? 'relnamespace' : 'pronamespace'
    return `${column} = (SELECT oid FROM pg_namespace WHERE nspname = '${schema}')`
  }
  const parts = sqlTokens(text, 'postgres').map(({ kind, text: part, start }) => {
    if (kind === 'code')
      return part.replaceAll(reference, (match, at: number) => qualify(match, start + at))
    const [, tag, body] = /^(\$[^$]*\$)(.*)\1$/s.exec(part) ?? []
    if (body !== undefined) return `${tag}${inSchema(body, schema)}${tag}`
    const isName =
      part.startsWith("'holdfast_") &&
      (takesName.test(before(start)) || text.startsWith('::regclass', start + part.length))
    return isName ? `'"${schema}".${part.slice(1)}` : part
  })
  return parts.join('')
}

/** The name stands in the text of statements. @throws {InvalidArgumentError} */
export function requireSchemaName(schema: unknown): void {
  if (schema === undefined) return
  if (typeof schema === 'string' && /^(?!pg_)[A-Za-z_][\w-]{0,62}$/.test(schema)) return
  const shown = typeof schema === 'string' ? JSON.stringify(schema.slice(0, 80)) : typeof schema
  throw new InvalidArgumentError(
    `schema is ${shown}; expected up to 63 letters, digits, "_" and "-", beginning with a letter or "_" but not with "pg_"`,
  )
}
