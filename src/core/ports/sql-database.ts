/**
 * Runs batches of statements on the user's SQL data. A batch is sent whole and runs as one transaction, which rolls back
 * unless every statement affects the expected number of rows. That suffices for transfers, reservations and idempotent
 * effects, and no lock is held while an event loop is busy.
 */
import type { SqlBatch, SqlOutcome } from '../runtime/sql.ts'

export interface SqlDatabase {
  readonly dialect: 'sqlite' | 'postgres' | 'mysql'
  /** Errors as in `SqlFile.run`. */
  run(batch: SqlBatch): Promise<SqlOutcome>
  /**
   * Calls `wake`, best effort, after a commit that carried the topic.
   * @returns a function that stops listening.
   */
  listen(topic: string, wake: () => void): () => void
  /** Closes the database. */
  close(): Promise<void>
}
