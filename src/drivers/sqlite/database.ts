/**
 * The user's own database on SQLite: the file of the other stores, or a connection that the user has open.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import { ClosedError, InvalidArgumentError, StoreBusyError } from '../../core/errors/errors.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { PartAnswer, PartStatement } from '../../core/ports/transaction.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import type { TopicSubscribers } from '../../core/runtime/notifier.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import type { SqlFile } from '../../core/runtime/sql.ts'
import {
  isInTransaction,
  runSync,
  type SyncSqlite,
  toSqliteValue,
} from '../../core/runtime/sqlite/sqlite.ts'
import { numberPlaceholders } from '../../core/runtime/text/sql-text.ts'

export function databaseFromFile(file: SqlFile): DatabaseStore {
  return {
    dialect: 'sqlite',
    async run({ text, values, allowsDirtyRead }) {
      const { results } = await file.run({
        mode: allowsDirtyRead ? 'read' : 'write',
        statements: [{ sql: numberPlaceholders(text, '?'), parameters: values.map(toSqliteValue) }],
      })
      const { rows = [], changes = 0 } = results[0] ?? {}
      return { rows, changed: changes }
    },
    listen: (topic, wake) => file.listen(`database/${topic}`, wake),
    notify(topic) {
      const hints = [`database/${topic}`]
      file.run({ statements: [{ sql: 'SELECT 1' }], hints, durability: 'relaxed' }).catch(() => {}) // listeners poll, too
    },
  }
}

/** How often a statement checks again while the user's transaction is open on the connection. */
const pauseMs = 2
/** A transaction that stays open for this long is assumed to be forgotten. */
const openMaxMs = 5_000
/** A transaction that stays open for this long may be awaiting the read. */
const dirtyReadAfterMs = 10

/** @param topics shared by all nodes of this process that use the connection. */
export function databaseFromConnection(
  connection: SyncSqlite,
  topics: TopicSubscribers,
  timers: Timers,
): DatabaseStore & { close(): Promise<void> } {
  let isClosed = false

  async function run(statement: PartStatement): Promise<PartAnswer> {
    // A statement put between those of an open transaction would be part of it, see what is not committed yet, and
    // be rolled back with it. Kysely and others leave one open while they await.
    for (let waitedMs = 0; isInTransaction(connection) !== false; waitedMs += pauseMs) {
      if (isClosed) throw new ClosedError('the node was stopped')
      if (statement.allowsDirtyRead && waitedMs >= dirtyReadAfterMs) break
      if (waitedMs >= openMaxMs) {
        throw new StoreBusyError(
          `a transaction has been open on the connection for ${openMaxMs} ms; commit it, or roll it back`,
        )
      }
      await sleep(timers, pauseMs, { background: true })
    }
    if (isClosed) throw new ClosedError('the node was stopped')
    try {
      const result = runSync(connection, statement)
      const isDirty = statement.allowsDirtyRead && isInTransaction(connection) !== false
      return isDirty ? { ...result, isDirty } : result
    } catch (error) {
      throw toConnectionError(error)
    }
  }

  return {
    dialect: 'sqlite',
    run,
    listen: topics.add,
    notify: topics.notify,
    async close() {
      isClosed = true
    },
  }
}

/** The libraries put the error code in different fields, so the message is tested instead. */
function toConnectionError(cause: unknown): StoreBusyError | InvalidArgumentError {
  const message = errorMessage(cause)
  return /locked|busy/i.test(message)
    ? new StoreBusyError(`another process is writing to the file: ${message}`, { cause })
    : new InvalidArgumentError(`SQLite refused the statement: ${message}`, { cause })
}
