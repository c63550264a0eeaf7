/**
 * The public types of projections.
 */
import type { Running, Waiting } from '../../../../core/ports/node.ts'
import type { Database } from '../../../../core/ports/transaction.ts'
import type { Aggregate } from '../aggregate.ts'
import type { EventMetadata } from '../event-store.ts'
import type { ReadModelTables } from './checkpoint-table.ts'

/** The command that an event of a projection belongs to. */
export interface ProjectionContext {
  /** The name of the aggregate. */
  readonly aggregate: string
  /** Counts the commands of the key, from 1. The events of one command share it. */
  readonly revision: number
  /** When the command was stored. */
  readonly at: Date
  /** The id of the command. */
  readonly id: string
  /** What `run` has attached to the command. */
  readonly metadata: EventMetadata
  /** A rebuild is replaying the event, so jobs and messages that join `tx` are not sent. */
  readonly isRebuild: boolean
}

export interface ProjectionOptions<Tx, State, Event, Table extends string = never> {
  /** The aggregate whose events are applied, or a list of up to 32. There is no order between aggregates. */
  readonly from: Aggregate<State, Event>
  /** `postgres(pool)`, `mysql(pool)`, `mariadb(pool)` or `sqlite(connection)`. It may be another database than that of the events. */
  readonly into: Database<Tx>
  /**
   * All tables that `apply` writes. They are created at the first start and replaced by a rebuild, which refuses a table
   * that another projection also writes.
   */
  readonly tables?: ReadModelTables<Table>
  /** Applies one event inside `tx`; synchronous on SQLite. Use the names in `tables`, which differ during a rebuild. */
  readonly apply: (
    tx: Tx,
    event: Event,
    key: string,
    tables: Readonly<Record<Table, string>>,
    context: ProjectionContext,
  ) => unknown
  /** Removes the rows of a key that its aggregate has erased. It runs like `apply`. Without it, an erasure rebuilds the `tables`. */
  readonly erase?: (
    tx: Tx,
    key: string,
    tables: Readonly<Record<Table, string>>,
    context: ProjectionContext,
  ) => unknown
  /**
   * What a failing event stops. `'block'`: all later events. `'park'`: only those of its key, which is retried with backoff.
   * Choose it if `apply` does not rely on the order between keys.
   * @defaultValue 'block'
   */
  readonly onFailure?: 'block' | 'park'
  /**
   * The version of `from`, `tables` and `apply`. A process of a higher version rebuilds the read model. 1 to 1_000_000.
   * @defaultValue 1
   */
  readonly version?: number
  /**
   * The lease: how long after a crash or stall of the projecting process another takes over. 1_000 to 86_400_000.
   * @defaultValue 10_000
   */
  readonly ttlMs?: number
  /** The former name of this projection. It continues from that checkpoint, if there is one. `false` says that a projection without `tables` is new. */
  readonly renamedFrom?: string | false
}

/** Aggregates of any types. */
export type AggregateList = readonly Pick<Aggregate<unknown, unknown>, 'get'>[]

type EventOf<From> = From extends Aggregate<infer _State, infer Event> ? Event : never

/** The options of a projection of several aggregates. `apply` gets the union of their events. */
export interface CombinedProjectionOptions<
  Tx,
  From extends AggregateList,
  Table extends string = never,
> extends Omit<ProjectionOptions<Tx, unknown, EventOf<From[number]>, Table>, 'from'> {
  /** Up to 32 aggregates. Each has its own checkpoint, and there is no order between them. */
  readonly from: From
}

/** A key whose events a projection holds back. */
export interface ParkedKey {
  /** The name of its aggregate. */
  readonly aggregate: string
  readonly key: string
  /** The first revision that the read model lacks, if there is one. */
  readonly revision: number | undefined
  /** The number of commands that the read model lacks. */
  readonly waiting: number
  /** `onFailure` has parked it, so it is retried without a call of `resume`. */
  readonly isAutomatic: boolean
  /** When it was parked. */
  readonly at: Date
}

export interface ParkOptions extends Waiting {
  /** The name of the key's aggregate. Required if `from` has several. */
  readonly aggregate?: string
}

export interface Projection extends Running {
  /**
   * Returns when the read model includes this position, which may be of any aggregate in `from`.
   * @param options `timeoutMs`: 1 to 86_400_000. Default 30_000; then it throws `deadline-exceeded`.
   */
  wait(position: string, options?: { readonly timeoutMs?: number } & Waiting): Promise<void>
  /**
   * Replays all events into new tables and swaps them in, or resumes an unfinished rebuild of the same version. The new
   * tables inherit indexes and grants. Rows that `apply` does not write are lost. It waits for locks until `signal` aborts.
   * @throws `configuration`: it would drop or change a table that is not its own. Nothing has changed.
   */
  rebuild(options?: Waiting): Promise<void>
  /**
   * Holds back the events of a key until `resume`, so that the other keys continue. It is idempotent.
   * @throws `limit-exceeded`: 1_000 keys are parked.
   */
  park(key: string, options?: ParkOptions): Promise<void>
  /**
   * Applies the waiting events of a parked key, once and in order, and unparks it. It does nothing for any other key.
   * @throws if an event fails. The key stays parked at that event.
   */
  resume(key: string, options?: ParkOptions): Promise<void>
  /** Lists the parked keys, oldest first. */
  parked(options?: Waiting): Promise<readonly ParkedKey[]>
}
