/**
 * Changes rows on MySQL and MariaDB without locking their neighbours. For a range, and even for `IN` on a small table,
 * InnoDB scans: it waits for other transactions' new rows while it holds gap locks, and so deadlocks with them.
 */

/**
 * A table expression for `DELETE table FROM …` and `UPDATE …` that reads each row by its primary key.
 * @param columns of the primary key. The statement's values begin with those of each key, in this order.
 * @param type `BINARY` if all are `VARBINARY`, and `SIGNED` if all are integers.
 */
export function joinByKey(
  table: string,
  columns: readonly string[],
  keyCount: number,
  type: 'BINARY' | 'SIGNED' = 'BINARY',
): string {
  const key = `SELECT ${columns.map((column) => `CAST(? AS ${type}) AS key_${column}`).join(', ')}`
  const keys = Array.from({ length: keyCount }, () => key).join(' UNION ALL ')
  const matches = columns.map((column) => `${column} = key_${column}`).join(' AND ')
  return `(${keys}) AS wanted STRAIGHT_JOIN ${table} FORCE INDEX (PRIMARY) ON ${matches}`
}
