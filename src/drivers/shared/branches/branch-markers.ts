/**
 * Write-once outcome markers for two-phase commit, kept in the user's database. A branch inserts `committed` before it
 * prepares, and a rollback inserts `rolled-back`. The marker therefore records how the branch ended, and makes a late prepare
 * fail.
 */

import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import type { BranchNotes } from '../../../core/ports/database-store.ts'
import type { PartAnswer, PartTables } from '../../../core/ports/transaction.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { ensureSchema, type MigratedDatabase } from '../../../core/runtime/migrations/sql-target.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { joinByKey } from '../../../core/runtime/text/mysql-key-join.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline.sqlite.sql'

/** Runs one statement, with `?` for each value. */
export type RunSql = (text: string, ...values: (string | number)[]) => Promise<PartAnswer['rows']>

export const branchTables: PartTables = {
  postgres: postgresBaseline,
  sqlite: sqliteBaseline,
  mysql: mysqlBaseline,
}

export const branchSchema: SqlSchema = {
  name: 'two-phase-commit',
  baseline: branchTables,
  migrations: [],
}

export const insertMarker: string = 'INSERT INTO holdfast_branch (id, note, at_ms) VALUES'
const deleteBatchSize = 500
/** The next call deletes any remaining rows. */
const batchesMax = 100

export function createBranchMarkers(
  database: Omit<MigratedDatabase, 'run'>,
  query: RunSql,
  runtime: Runtime,
  checkServer?: () => Promise<void>,
): BranchNotes {
  const { dialect } = database
  const { clock } = runtime
  const ignoreDuplicate =
    dialect === 'mysql' ? 'ON DUPLICATE KEY UPDATE id = id' : 'ON CONFLICT DO NOTHING'

  async function prepareTable(): Promise<void> {
    await checkServer?.()
    const run = async ({ text }: { readonly text: string }) => ({ rows: await query(text) })
    await ensureSchema({ runtime }, { ...database, run }, branchSchema)
  }

  const check = openOnce(prepareTable)

  return {
    check,
    async note(key, value) {
      await check()
      await query(
        `${insertMarker} (?, ?, ?) ${ignoreDuplicate}`,
        key,
        value,
        Math.round(clock.wallMs()),
      )
      const [first] = await query('SELECT note FROM holdfast_branch WHERE id = ?', key)
      if (first !== undefined) return String(first.note)
      throw new OutcomeUnknownError(`the note "${key}" was deleted while it was being read`)
    },
    async read(key) {
      await check()
      // Under READ UNCOMMITTED, a plain read would see the marker of a branch that is only prepared.
      const locking = dialect === 'mysql' ? ' FOR UPDATE SKIP LOCKED' : ''
      const [row] = await query(`SELECT note FROM holdfast_branch WHERE id = ?${locking}`, key)
      return row && String(row.note)
    },
    async forget(beforeMs) {
      await check()
      const selectExpired = `SELECT id FROM holdfast_branch WHERE at_ms < ? AND id <> 'identity' LIMIT ${deleteBatchSize}`
      for (let batch = 0; batch < batchesMax; batch += 1) {
        const ids = (await query(selectExpired, Math.round(beforeMs))).map(({ id }) => String(id))
        if (ids.length === 0) return
        await query(
          dialect === 'mysql'
            ? `DELETE holdfast_branch FROM ${joinByKey('holdfast_branch', ['id'], ids.length)}`
            : `DELETE FROM holdfast_branch WHERE id IN (${ids.map(() => '?').join()})`,
          ...ids,
        )
      }
    },
  }
}
