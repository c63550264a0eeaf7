/**
 * An update or deletion of sharded rows in `broadcast()` would reach one database. It is recognized by its text, because a row
 * trigger cannot tell it from a cascade, and does not fire if the rows are all in other databases.
 */
import type { SqlDialect } from '../../ports/transaction.ts'
import { sqlTokens } from '../../runtime/text/sql-lexer.ts'

const verbs = String.raw`(?<!\b(?:key|for) )update|delete from|merge into|truncate`
const modifiers = String.raw`(?: (?:only|table|ignore|low_priority|or \w+))*`
const targets = new RegExp(String.raw`\b(?:${verbs})${modifiers} (?:\w+ ?\. ?)?(\w+)`, 'g')

/** MySQL can write every table in these lists. */
const tableLists = /(?:^|;) ?(?:update|delete) (.*?)(?: set | where | order by |;|$)/g
const listedTables = /(?:, ?|\b(?:from|join|using) )(?:\w+ ?\. ?)?(\w+)/g

/** Returns the first of these tables that the text names as the target of an UPDATE, DELETE, MERGE or TRUNCATE. */
export function findWrittenTable(
  sql: string,
  dialect: SqlDialect,
  tables: readonly string[],
): string | undefined {
  const parts = sqlTokens(sql, dialect).map(({ kind, text }) => {
    if (kind === 'name') return text.slice(1, -1).replace(/\W/g, '_')
    return kind === 'code' ? text : ''
  })
  const code = parts.join(' ').replace(/\s+/g, ' ').toLowerCase()
  const written = new Set(Array.from(code.matchAll(targets), ([, name]) => name))
  for (const [, list = ''] of dialect === 'mysql' ? code.matchAll(tableLists) : [])
    for (const [, name] of list.matchAll(listedTables)) written.add(name)
  return tables.find((table) => written.has(table.toLowerCase()))
}
