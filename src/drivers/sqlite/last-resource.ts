/**
 * SQLite as the last resource of a two-phase commit: it cannot prepare, so its own commit decides for all.
 */

import type { LastResource } from '../../ports/database-store.ts'
import { topicSubscribers } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { isInTransaction, runSync, type SyncSqlite } from '../../runtime/sqlite/sqlite.ts'
import {
  createBranchMarkers,
  insertMarker,
  type RunSql,
} from '../shared/branches/branch-markers.ts'
import { databaseOfConnection } from './database.ts'
import { guardedConnection } from './transactions/guarded-connection.ts'

export function sqliteLastResource(
  connection: SyncSqlite,
  runtime: Runtime,
  migrate = true,
): LastResource<SyncSqlite> {
  const { clock, timers } = runtime
  const database = databaseOfConnection(connection, topicSubscribers(), timers)
  const ask: RunSql = async (text, ...values) => (await database.run({ text, values })).rows
  const now = (text: string, ...values: (string | number)[]) =>
    runSync(connection, { text, values })
  const notes = createBranchMarkers({ dialect: 'sqlite', migrate }, ask, runtime)
  return {
    ...notes,
    prepares: false,
    async commit(key, work) {
      await notes.check()
      // Waits for the end of a transaction that the user has open.
      if (isInTransaction(connection)) await ask('SELECT 1')
      now('BEGIN IMMEDIATE')
      const guard = guardedConnection(connection)
      try {
        const note = work(guard.tx)
        guard.requireCommittable()
        now(`${insertMarker} (?, ?, ?)`, key, note, Math.round(clock.wallMs()))
        now('COMMIT')
        guard.end(true)
      } catch (cause) {
        const error = guard.failure(cause)
        guard.end(false)
        if (isInTransaction(connection)) now('ROLLBACK')
        throw error
      }
    },
  }
}
