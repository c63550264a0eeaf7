/**
 * Converts the markers of `participant(database, { scope })` and `effectOnce`, which releases 0.1 to 0.6 stored on SQLite under a scope
 * without a namespace. The participant of that name takes them over.
 */
import { throwReadError } from '../../../core/errors/read-error.ts'
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { SqlDialect, TransactionPart } from '../../../core/ports/transaction.ts'
import { withTable } from './database-participant.ts'

export interface BareScope {
  /** Makes the call once this database is converted. */
  after(database: SqlDatabase, call: () => Promise<unknown>): Promise<unknown>
  convertIn(dialect: SqlDialect): TransactionPart<void>
}

const anyMarker = 'SELECT 1 FROM holdfast_effects WHERE scope = ?1 LIMIT 1'
/** A marker that the participant has already wins. */
const rename = (to: string, from: string): string =>
  `UPDATE OR IGNORE holdfast_effects SET scope = ${to} WHERE scope = ${from}`

export function bareScope(name: string, scope: string): BareScope {
  // With a slash, the name could be the scope of a participant in another namespace.
  const isBare = !name.includes('/')
  const converted = new WeakSet<SqlDatabase>()
  let hasMarkers: boolean | undefined

  async function convert(database: SqlDatabase): Promise<void> {
    const { results } = await withTable(database, () =>
      database.run({ mode: 'read', statements: [{ sql: anyMarker, parameters: [name] }] }),
    )
    if (results[0]?.rows[0] !== undefined) {
      const sql = rename('?1', '?2')
      await database.run({ statements: [{ sql, parameters: [scope, name] }] })
    }
    converted.add(database)
  }

  return {
    after(database, call) {
      const isDue = isBare && database.dialect === 'sqlite' && !converted.has(database)
      return isDue ? convert(database).then(call, throwReadError) : call()
    },
    *convertIn(dialect) {
      if (!isBare || dialect !== 'sqlite' || hasMarkers === false) return
      const { changed } = yield { text: rename('?', '?'), values: [scope, name] }
      // The user's transaction may roll back, so a process that has found markers keeps renaming.
      hasMarkers ??= changed > 0
    },
  }
}
