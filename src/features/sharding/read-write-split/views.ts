/**
 * On MySQL a view can call a function that writes, and a replica accepts that from a privileged user. A read-only transaction would
 * add two round trips to every read, so only the reads that may name a view get one.
 */
import type { Clock } from '../../../core/runtime/clock.ts'
import { dialects } from '../database/dialects.ts'
import type { ParsedStatement, TableReference } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'

export interface Views {
  /** Asks the server about the names that are new. One that it does not have, as a lagging replica may not, counts as a view. */
  mayBeIn(statement: ParsedStatement, connection: unknown): Promise<boolean>
}

/** Another process can replace a table with a view. */
const freshMs = 1_000
const namesMax = 10_000

const baseTableSql = `SELECT 1 FROM information_schema.tables
  WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ? AND table_type <> 'VIEW'`

const references = new WeakMap<ParsedStatement, readonly TableReference[]>()

function tablesOf(statement: ParsedStatement): readonly TableReference[] {
  const tables =
    references.get(statement) ?? descendants(statement.tree).filter((node) => node.kind === 'table')
  references.set(statement, tables)
  return tables
}

export function createViews(clock: Clock): Views {
  const known = new Map<string, { isView: boolean; atMs: number }>()
  return {
    async mayBeIn(statement, connection) {
      for (const { schema, name } of tablesOf(statement)) {
        const id = `${schema?.name ?? ''}.${name.name}`
        const atMs = clock.monotonicMs()
        let entry = known.get(id)
        if (entry === undefined || atMs - entry.atMs >= freshMs) {
          // Concurrent reads keep the old result, rather than each asking.
          if (entry) entry.atMs = atMs
          const values = [schema?.name ?? null, name.name]
          const { rows } = await dialects.mysql.run(connection, { text: baseTableSql, values })
          entry = { isView: rows.length === 0, atMs }
          if (known.size >= namesMax) known.clear()
          known.set(id, entry)
        }
        if (entry.isView) return true
      }
      return false
    },
  }
}
