/**
 * An update or deletion of sharded rows in `broadcast()` would reach one database. It is also recognized by its text, because a row
 * trigger does not fire if the rows are all in other databases.
 */
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { sqlTokens } from '../../../core/runtime/text/sql-lexer.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { violationError } from './errors.ts'

const verbs = String.raw`(?<!\b(?:key|for) )update|delete from|merge into|truncate`
const modifiers = String.raw`(?: (?:only|table|ignore|low_priority|or \w+))*`
const targets = new RegExp(String.raw`\b(?:${verbs})${modifiers} (?:\w+ ?\. ?)?(\w+)`, 'g')

/** MySQL can write every table in these lists. */
const tableLists = /(?:^|;) ?(?:update|delete) (.*?)(?: set | where | order by |;|$)/g
const listedTables = /(?:, ?|\b(?:from|join|using) )(?:\w+ ?\. ?)?(\w+)/g

export const nameInCode = (name: string): string => name.replace(/\W/g, '_').toLowerCase()

/** The text in lower case, without literals, comments and the quotes of names. */
export function codeOf(sql: string, dialect: SqlDialect): string {
  const parts = sqlTokens(sql, dialect).map(({ kind, text }) => {
    if (kind === 'name') return nameInCode(text.slice(1, -1))
    return kind === 'code' ? text.replace(/[\u0080-\uffff]/g, '_') : ''
  })
  return parts.join(' ').replace(/\s+/g, ' ').toLowerCase()
}

const insertTargets = /\b(?:insert|replace)(?: or \w+)? into (?:\w+ ?\. ?)?(\w+)/g

/** For a statement in `broadcast()`. @throws {InvalidArgumentError} */
export function requireNoDirectWrite(set: ShardSet, dialect: SqlDialect, sql: string): void {
  if (set.guard === false) return
  const tables = [...set.tables.keys()]
  const changed = set.shards.size > 1 ? findWrittenTable(sql, dialect, tables) : undefined
  if (changed) throw violationError('an update or deletion by broadcast()', changed)
  // Elsewhere the guard can tell an insert from one that a trigger makes.
  if (dialect !== 'sqlite') return
  for (const [, name] of codeOf(sql, dialect).matchAll(insertTargets)) {
    const table = tables.find((one) => one.toLowerCase() === name)
    if (table) throw violationError('an insert by broadcast()', table)
  }
}

/** Returns the first of these tables that the text names as the target of an UPDATE, DELETE, MERGE or TRUNCATE. */
export function findWrittenTable(
  sql: string,
  dialect: SqlDialect,
  tables: readonly string[],
): string | undefined {
  const code = codeOf(sql, dialect)
  const written = new Set(Array.from(code.matchAll(targets), ([, name]) => name))
  if (dialect === 'mysql') {
    for (const [, list = ''] of code.matchAll(tableLists))
      for (const [, name] of list.matchAll(listedTables)) written.add(name)
  }
  return tables.find((table) => written.has(table.toLowerCase()))
}
