/**
 * Gives background work access to the user's database, for example an outbox relay or the cleanup of old deduplication rows.
 *
 * Guaranteed: a statement sees exactly what was committed before it. Not guaranteed: anything across two statements, because
 * each is a transaction of its own.
 *
 * `run` throws `UnavailableError` or `StoreBusyError` (nothing happened), `OutcomeUnknownError` (it may have happened),
 * `InvalidArgumentError` (the database rejected the statement) or `ClosedError`.
 */
import type { Runtime } from '../runtime/runtime.ts'
import type { DatabaseSession, PartAnswer, PartStatement, SqlDialect } from './transaction.ts'

export interface DatabaseStore {
  readonly dialect: SqlDialect
  /** `false`: Holdfast must not create or change its tables in this database. */
  readonly migrate?: boolean
  /** The Postgres schema of Holdfast's tables. `run` qualifies their names with it. */
  readonly schema?: string | undefined
  /** One connection, until it is released. Migrations on MySQL use it for their lock and lock timeout. */
  readonly session?: () => Promise<DatabaseSession<unknown>>
  /**
   * `changed` is the number of rows returned. On MariaDB, where most statements return none, it is the number of rows
   * affected.
   */
  run(statement: PartStatement): Promise<PartAnswer>
  /**
   * Calls `wake` after a `notify` from this process or, if the engine supports it, from any process. Notifications can be
   * lost. The callback must not throw.
   * @returns a function that stops listening.
   */
  listen(topic: string, wake: () => void): () => void
  /** Whether the next statement first checks again that `holdfast move` has not moved the node's stores. */
  mayHaveMoved?(): boolean
  /** Best effort, and never throws. Listeners also poll. */
  notify(topic: string): void
  /**
   * On Postgres: `notify` when the transaction with this `txid_current()` has ended. Once the result has settled, that happens even
   * if this process stops. It never rejects.
   */
  notifyAfter?(transactionId: string, topic: string): Promise<void> | undefined
}

/** A database that can take part in a two-phase commit: `postgres(pool)`, `mariadb(pool)`, `sqlite(connection)`. */
export interface BranchDatabase<Tx> {
  /** Opens nothing. @throws {CapabilityMissingError} its client cannot do it. */
  branches(runtime: Runtime): BranchStore<Tx> | LastResource<Tx>
}

export type BranchOutcome = 'committed' | 'rolled-back'

/** Names one branch, the part of a global transaction in one database. Letters, digits, `.`, `_` and `-`. */
export interface BranchId {
  /** Unique. At most 63 characters. */
  readonly key: string
  /** For display and for recovery. 0 to 64 characters. */
  readonly label: string
}

/** Write-once records beside the user's data. Errors are as in `DatabaseStore`, and every call ends in bounded time. */
export interface BranchNotes {
  /** Checks the server and makes the table, once. @throws {ConfigurationError} names the setting. */
  check(): Promise<void>
  /** Writes the value unless the key has one. @returns the first value. */
  note(key: string, value: string): Promise<string>
  /** Returns the committed value without waiting for locks. Recovery needs it after a deploy or a restore of the log. */
  read?(key: string): Promise<string | undefined>
  /** Returns an id of the database. A copy has another, if its server can tell it from the original. */
  identify?(): Promise<string>
  /** Deletes records that were written before this wall time, except the one named `identity`. */
  forget(beforeMs: number): Promise<void>
}

/**
 * A resource manager in the sense of XA. Guaranteed: a prepared branch survives its connection and its server, and keeps
 * its locks until it is finished. After `finish` has returned, no process can prepare that branch.
 */
export interface BranchStore<Tx> extends BranchNotes {
  readonly prepares: true
  /**
   * Waits for a connection of the pool, and leaves some for other statements.
   * @param isUrgent running branches may be waiting for its transaction, so it must not wait for their connections.
   * @param waitMs how long the pool may stay busy with other work. By default, as long as a response may take.
   */
  begin(id: BranchId, isUrgent?: boolean, waitMs?: number): Promise<Branch<Tx>>
  /**
   * Ends a branch from any process, and closes a connection that still has it. Safe to repeat.
   * @returns how it really ended: another process may have ended it the other way.
   */
  finish(id: BranchId, outcome: BranchOutcome): Promise<BranchOutcome>
  /** Whether its connections go through a pooler, which may have none left for a commit. */
  readonly isBehindPooler?: () => Promise<boolean>
  /** The branches of this database that are prepared now. */
  prepared(): Promise<readonly BranchId[]>
  /**
   * A connection of the pool, or an extra one if the pool stays full.
   * @param extras `bounded` may wait for other extra connections, so its holder must not wait for a connection.
   */
  readonly session?: (extras: 'bounded' | 'unbounded') => Promise<DatabaseSession<Tx>>
  /** As `begin`, for a caller that manages the connection itself. */
  branchOn?(session: DatabaseSession<Tx>, id: BranchId): Promise<SessionBranch>
}

/** The statements of a branch. They throw the client's own errors, and have no time limit. */
export interface SessionBranch {
  readonly id: BranchId
  /** Begins the branch's transaction. */
  begin(): Promise<unknown>
  /** Prepares the transaction: the first phase of the commit. */
  prepare(): Promise<unknown>
  /** After `prepare`. */
  finish(outcome: BranchOutcome): Promise<unknown>
  /** These two are for a branch that is not prepared. */
  commitOnePhase(): Promise<unknown>
  /** Rolls the branch back. */
  rollback(): Promise<unknown>
}

export interface Branch<Tx> {
  readonly tx: Tx
  /** Whether the work has ended the transaction itself, so that a rollback cannot undo it. */
  hasEnded?(): boolean
  /** Prepares the transaction: the first phase of the commit. */
  prepare(): Promise<void>
  /** Ends it and returns the connection. Only a prepared branch commits. */
  finish(outcome: BranchOutcome): Promise<void>
  /** Closes the connection, unless it was returned: a prepared branch stays, any other is rolled back. */
  abandon(): void
  /** Returns the connection of a prepared branch to the pool. Absent if the branch stays tied to it. */
  detach?(): void | Promise<void>
}

/** A database that cannot prepare. It commits last, and its commit is the decision. */
export interface LastResource<Tx> extends BranchNotes {
  readonly prepares: false
  /** Commits the synchronous work together with a record of the value that it returns. Fails if the key already has a record. */
  commit(key: string, work: (tx: Tx) => string): Promise<void>
}
