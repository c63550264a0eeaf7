/**
 * Deletes old rows of a table that users' transactions write to, without blocking those transactions.
 */
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { PartValue } from '../../ports/transaction.ts'
import { joinByKey } from '../../runtime/text/mysql-key-join.ts'

export interface ExpiredRows {
  readonly table: string
  readonly primaryKey: readonly string[]
  readonly condition: string
  readonly values: readonly PartValue[]
}

const batchMax = 1_000

/** Deletes one batch. @returns whether there may be more. */
export async function deleteExpired(
  database: DatabaseStore,
  { table, primaryKey, condition, values }: ExpiredRows,
): Promise<boolean> {
  const columns = primaryKey.join(', ')
  const select = `SELECT ${columns} FROM ${table} WHERE ${condition} LIMIT ${batchMax}`
  if (database.dialect !== 'mysql') {
    const text = `DELETE FROM ${table} WHERE (${columns}) IN (${select}) RETURNING 1 AS gone`
    return (await database.run({ text, values })).changed === batchMax
  }
  const { rows } = await database.run({ text: select, values })
  if (rows.length === 0) return false
  const keys = rows.flatMap((row) => primaryKey.map((column) => row[column] as PartValue))
  await database.run({
    text: `DELETE ${table} FROM ${joinByKey(table, primaryKey, rows.length)} WHERE ${condition}`,
    values: [...keys, ...values],
  })
  return rows.length === batchMax
}
