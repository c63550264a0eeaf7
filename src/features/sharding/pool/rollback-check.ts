/**
 * On MySQL and MariaDB, a rollback keeps what was written to a table without transactions, such as one of MyISAM. A trigger or
 * function can write to any table, so the statement does not show whether it has done that.
 */
import type { PoolContext } from './context.ts'

const nonTransactionalTable = `SELECT 1 FROM information_schema.tables
  WHERE table_schema NOT IN ('information_schema', 'mysql', 'performance_schema', 'sys')
    AND engine IN (SELECT engine FROM information_schema.engines WHERE transactions <> 'YES') LIMIT 1`

/** Whether a rollback is known to undo all of any statement. It is not if a database gives no answer. */
export async function rollsBackWhole({ engine, set }: PoolContext): Promise<boolean> {
  if (engine !== 'mysql') return true
  const answers = await Promise.allSettled(
    set.shards.values().map((shard) => shard.run(shard.sql(nonTransactionalTable))),
  )
  return answers.every((answer) => answer.status === 'fulfilled' && answer.value.rows.length === 0)
}
