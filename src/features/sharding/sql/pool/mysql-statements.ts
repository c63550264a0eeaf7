/**
 * Routing writes keys into a statement's text, so one prepared statement of the caller can become any number. mysql2 keeps 16,000
 * for each connection, and by default a server refuses all its clients once they have 16,382 together.
 */

/** Stays below that with the default of 151 connections. */
const statementsMax = 100

/** For each connection, from the least recently used. */
const prepared = new WeakMap<object, Map<string, object>>()

/** Call it before `execute`. It closes the statement that has been unused for the longest. */
export function limitPrepared(client: unknown, statement: object | string): void {
  // Each loan from a pool has a new promise wrapper.
  const { connection = client } = Object(client)
  const { sql = statement, nestTables, rowsAsArray } = Object(statement)
  const statements = prepared.get(connection) ?? new Map<string, object>()
  const key = `${nestTables} ${rowsAsArray} ${sql}`
  prepared.set(connection, statements)
  statements.delete(key)
  statements.set(key, { sql, nestTables, rowsAsArray })
  for (const [oldest, options] of statements) {
    if (statements.size <= statementsMax) return
    statements.delete(oldest)
    connection.unprepare?.(options)
  }
}
