/**
 * Adapts a batch database (`sqliteDatabase`) for the relay. Its notifications stay within this process.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { PartStatement } from '../../../core/ports/transaction.ts'
import { topicSubscribers } from '../../../core/runtime/notifier.ts'
import type { SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import { numberPlaceholders, onlyReads } from '../../../core/runtime/text/sql-text.ts'

export function toBatchStatement({ text, values }: PartStatement): SqlStatement {
  return { sql: numberPlaceholders(text, '?'), parameters: values as readonly SqlValue[] }
}

export function toDatabaseStore(database: SqlDatabase): DatabaseStore {
  const topics = topicSubscribers()
  return {
    dialect: database.dialect,
    async run(statement) {
      const mode = onlyReads(statement.text) ? 'read' : 'write'
      const { results } = await database.run({ mode, statements: [toBatchStatement(statement)] })
      const { rows = [], changes = 0 } = results[0] ?? {}
      return { rows, changed: changes }
    },
    listen: topics.add,
    notify: topics.notify,
  }
}
