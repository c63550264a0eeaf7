/**
 * Holdfast's own tables for table changes, and what their statements share.
 */

import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { PartTables, PartValue, SqlDialect } from '../../core/ports/transaction.ts'
import type { Rows, SqlSchema } from '../../core/runtime/migrations/sql-schema.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { serverClocks } from '../messaging/outbox/outbox-table.ts'
import { statements as mysql } from './migrations/001-baseline.mysql.sql'
import { statements as postgres } from './migrations/001-baseline.postgres.sql'
import { statements as sqlite } from './migrations/001-baseline.sqlite.sql'
import { statements as rowOrigin } from './migrations/002-row-origin.postgres.sql'

export const changeTables: PartTables = { postgres, mysql, sqlite }

export const changeSchema: SqlSchema = {
  name: 'table-changes',
  baseline: changeTables,
  migrations: [{ name: 'row-origin', altersTable: 'holdfast_change', postgres: rowOrigin }],
}

export interface Queries {
  readonly dialect: SqlDialect
  /** Sees only what is committed. */
  read(text: string, ...values: PartValue[]): Promise<Rows>
  /** @returns whether it changed a row. */
  write(text: string, ...values: PartValue[]): Promise<boolean>
  /** @param into what follows `INSERT INTO`. @returns `false` if the primary key exists. */
  insertMissing(into: string, ...values: PartValue[]): Promise<boolean>
  /** The database's time in milliseconds: an expression with one parameter, whose value `ago` returns. */
  readonly time: string
  ago(durationMs: number): number
}

export function createQueries(
  { clock }: Pick<Runtime, 'clock'>,
  database: Pick<DatabaseStore, 'dialect' | 'run'>,
): Queries {
  const { dialect } = database
  const serverClock = serverClocks[dialect]
  async function write(text: string, ...values: PartValue[]): Promise<boolean> {
    const counted = dialect === 'postgres' ? `${text} RETURNING 1` : text
    return (await database.run({ text: counted, values })).changed > 0
  }
  return {
    dialect,
    async read(text, ...values) {
      // On SQLite, only a read that may be dirty leaves the write lock alone.
      const { rows, isDirty } = await database.run({ text, values, allowsDirtyRead: true })
      return isDirty ? (await database.run({ text, values })).rows : rows
    },
    write,
    insertMissing: (into, ...values) =>
      dialect === 'mysql'
        ? write(`INSERT IGNORE INTO ${into}`, ...values)
        : write(`INSERT INTO ${into} ON CONFLICT DO NOTHING`, ...values),
    time: serverClock === undefined ? '?' : `(${serverClock} - ?)`,
    ago: (durationMs) =>
      serverClock === undefined ? Math.round(clock.wallMs()) - durationMs : durationMs,
  }
}
