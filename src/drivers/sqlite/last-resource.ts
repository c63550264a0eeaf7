/**
 * SQLite as the last resource of a two-phase commit: it cannot prepare, so its own commit decides for all.
 */

import type { LastResource } from '../../core/ports/database-store.ts'
import { topicSubscribers } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { isInTransaction, runSync, type SyncSqlite } from '../../core/runtime/sqlite/sqlite.ts'
import {
  createBranchMarkers,
  insertMarker,
  type RunSql,
} from '../shared/branches/branch-markers.ts'
import { databaseFromConnection } from './database.ts'
import { guardConnection } from './transactions/guarded-connection.ts'

export function sqliteLastResource(
  connection: SyncSqlite,
  runtime: Runtime,
  migrate = true,
): LastResource<SyncSqlite> {
  const { clock, timers } = runtime
  const database = databaseFromConnection(connection, topicSubscribers(), timers)
  const query: RunSql = async (text, ...values) => (await database.run({ text, values })).rows
  const runNow = (text: string, ...values: (string | number)[]) =>
    runSync(connection, { text, values })
  const markers = createBranchMarkers({ dialect: 'sqlite', migrate }, query, runtime)
  return {
    ...markers,
    prepares: false,
    async commit(key, work) {
      await markers.check()
      // Waits for the end of a transaction that the user has open.
      if (isInTransaction(connection)) await query('SELECT 1')
      runNow('BEGIN IMMEDIATE')
      const guard = guardConnection(connection)
      try {
        const marker = work(guard.tx)
        guard.requireCommittable()
        runNow(`${insertMarker} (?, ?, ?)`, key, marker, Math.round(clock.wallMs()))
        runNow('COMMIT')
        guard.end(true)
      } catch (cause) {
        const error = guard.mapError(cause)
        guard.end(false)
        if (isInTransaction(connection)) runNow('ROLLBACK')
        throw error
      }
    },
  }
}
