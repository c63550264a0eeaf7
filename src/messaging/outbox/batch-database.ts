/**
 * Adapts a batch database (`sqliteDatabase`) for the relay. Its notifications stay within this process.
 */
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { SqlDatabase } from '../../ports/sql-database.ts'
import type { PartStatement } from '../../ports/transaction.ts'
import { topicSubscribers } from '../../runtime/notifier.ts'
import type { SqlStatement, SqlValue } from '../../runtime/sql.ts'
import { numberPlaceholders, onlyReads } from '../../runtime/text/sql-text.ts'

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
