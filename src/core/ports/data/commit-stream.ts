/**
 * CommitStream is change data capture for an outbox: the database reports which rows were committed, so that the relay
 * need not search the table.
 *
 * Guaranteed: from `ready` until `follow` ends, each row is either visible already or will be reported. Rows are reported
 * in the order of their commits, and only when every new statement sees them.
 * Not guaranteed: anything between two calls of `follow`. The stream remembers nothing; the table does.
 */
import type { Runtime } from '../../runtime/runtime.ts'

export interface CommitStream {
  /** The stream ends if the database retains more write-ahead log than this for it. */
  readonly walBytesMax: number
  /**
   * Checks and prepares the server.
   * @param identity of the database that has the outbox. @throws {ConfigurationError} names the setting.
   */
  prepare(runtime: Runtime, identity: string, schema?: string): Promise<void>
  /** Runs until the signal aborts, or rejects with why it ended. Ends any other stream of this outbox. */
  follow(runtime: Runtime, listener: CommitListener): Promise<void>
}

export interface CommitListener {
  /** The name of the outbox, as stored in its rows. */
  readonly outbox: string
  readonly signal: AbortSignal
  /** Called when the stream has started. */
  ready(): void
  /** The `seq` of each row. */
  committed(numbers: readonly string[]): void
  /** Reports how much write-ahead log the database retains for this stream. */
  measured(walBytes: number): void
}
