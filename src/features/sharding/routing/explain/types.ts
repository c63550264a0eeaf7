/**
 * What `shards().explain()` takes and returns.
 */
import type { Waiting } from '../../../../core/ports/node.ts'

export interface ExplainOptions extends Waiting {
  /**
   * As the option of the pool that would run the statement. With `refuse`, a write under several shard keys is refused.
   * @defaultValue 'refuse'
   */
  readonly acrossShards?: 'refuse' | 'atomic'
}

/** How the pool runs a statement outside a transaction. It is plain data, and its texts can change between releases. */
export interface StatementPlan {
  /**
   * - `read`: one query in one database.
   * - `merge`: a query of several shard keys or physical tables, whose results are combined.
   * - `write`: it changes or locks rows of sharded tables.
   * - `broadcast`: it changes or locks rows of broadcast tables.
   * - `unsharded`: it runs in the default database.
   * - `tableless`: it uses no table of yours.
   */
  readonly kind: 'read' | 'merge' | 'write' | 'broadcast' | 'unsharded' | 'tableless'
  /**
   * The shard keys as texts; a key of several columns is an array. `all` if no condition names them, and `unknown` for a write
   * whose first step finds them.
   */
  readonly keys: readonly (string | readonly string[])[] | 'all' | 'unknown'
  /** The databases that the statement runs in, or may run in if its keys are unknown. A check can read others. */
  readonly databases: readonly string[]
  /** Why it takes this route. */
  readonly reason: string
  /** In the order of execution. */
  readonly steps: readonly PlanStep[]
}

export interface PlanStep {
  /**
   * - `run`: sends the statement, or its part for each database.
   * - `subquery`: reads the rows of a subquery that no database can answer alone.
   * - `merge`: combines the rows of the step before it.
   * - `find-keys`: asks the databases for the shard keys of the matching rows.
   * - `compute-keys`: lets a database compute the keys of new rows.
   * - `select-rows`: reads the rows that a later step inserts or changes.
   * - `check-unique`: looks in other shards for values that must be unique.
   * - `copy`: repeats a change of broadcast tables in the other databases.
   */
  readonly kind:
    | 'run'
    | 'subquery'
    | 'merge'
    | 'find-keys'
    | 'compute-keys'
    | 'select-rows'
    | 'check-unique'
    | 'copy'
  readonly description: string
  /** Empty if the SQL is built from stored rows. */
  readonly statements: readonly PlannedStatement[]
}

export interface PlannedStatement {
  readonly database: string
  /** With the names of the physical tables. */
  readonly sql: string
  readonly values: readonly unknown[]
  /** Set if the SQL has a comment in the place of an earlier step's rows, and so cannot run as it is. */
  readonly isIncomplete?: true
}
