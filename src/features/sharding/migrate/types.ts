/** The public types of `migrate()` and `each()`. */
import type { Waiting } from '../../../core/ports/node.ts'

export interface ShardMigrationOptions extends Waiting {
  /** Applies the SQL only once, however many calls have this id. Up to 200 characters. */
  readonly id?: string
  /** Runs only the DDL, and only in this database, which must not hold buckets yet. It keeps the sharded and broadcast tables. */
  readonly database?: string
  /**
   * First gives up a statement that some tables have applied and another rejects. Undo it in those tables yourself.
   * @defaultValue false
   */
  readonly discardUnfinished?: boolean
}

/** One database in `each()`. */
export interface EachDatabase {
  readonly name: string
  /** The names of the physical tables of a sharded table. */
  tables(name: string): readonly string[]
}

export interface ShardMigrations<Tx> {
  /**
   * Runs DDL, and the data statements between it, on all physical tables and databases. It also works before the first start.
   * @throws {OutcomeUnknownError} a part may have been applied; the same call continues. @throws {StoreBusyError} during a resharding.
   */
  migrate(sql: string, options?: ShardMigrationOptions): Promise<void>
  /**
   * Runs `work` in one transaction of each database in turn, and returns the results by database. Its SQL is not checked.
   * @throws {OutcomeUnknownError} it failed after the databases in `details.committedIn`. @throws {StoreBusyError} during a resharding.
   */
  each<Result>(
    work: (tx: Tx, database: EachDatabase) => Result | Promise<Result>,
    options?: Waiting,
  ): Promise<Record<string, Result>>
}
