/**
 * Helpers that the transfers of queues and logs share on SQLite.
 */
import type { SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import { toSqliteValue } from '../../../core/runtime/sqlite/sqlite.ts'
import { numberPlaceholders } from '../../../core/runtime/text/sql-text.ts'
import type { MessageTables } from '../../shared/transfer/message-tables.ts'
import type { SqliteTransferContext } from './context.ts'

export function messageTables({ file, database, namespace }: SqliteTransferContext): MessageTables {
  return {
    database,
    namespace,
    async query(text, values) {
      const statements = [
        { sql: numberPlaceholders(text, '?'), parameters: values.map(toSqliteValue) },
      ]
      return (await file.run({ statements, mode: 'read' })).results[0]?.rows ?? []
    },
  }
}

/** Inserts or replaces rows, which have their values in the order of `columns`. */
export function replaceRows(
  table: string,
  columns: string,
  rows: readonly (readonly (SqlValue | undefined)[])[],
): SqlStatement {
  const values = columns.split(',').map((_, index) => `value ->> ${index}`)
  return {
    sql: `INSERT OR REPLACE INTO ${table} (${columns}) SELECT ${values} FROM json_each(?1)`,
    parameters: [JSON.stringify(rows)],
  }
}
