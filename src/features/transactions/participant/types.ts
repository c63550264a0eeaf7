/**
 * The public types of a participant, with one set of signatures for each kind of transaction.
 */
import type { Refusal } from '../../../core/errors/errors.ts'
import type { LastResort } from '../../../core/options/last-overload.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { AsyncTransaction } from '../../../core/ports/transaction.ts'
import type { AsStored, IfConcrete } from '../../../core/values/codec.ts'
import type { DatabaseParticipant } from './database-participant.ts'

/** better-sqlite3 and node:sqlite, inside a transaction that the caller began. */
export interface SyncTransaction {
  prepare(text: string): { all(...values: unknown[]): unknown[] }
}

/** In a transaction of yours, or on a `sqliteDatabase`: the first argument decides. */
export type Participant = AsyncParticipant & SyncParticipant & DatabaseParticipant & AnyParticipant

/** Takes every kind of transaction. The compiler reports mistakes against these last signatures. */
interface AnyParticipant {
  apply<Tx extends AnyTransaction>(tx: Tx, id: LastResort<string>, work: WorkIn<Tx, []>): unknown
  confirm<Tx extends AnyTransaction>(
    tx: Tx,
    id: LastResort<string>,
    work: WorkIn<Tx, [result: never]>,
  ): unknown
  undo<Tx extends AnyTransaction>(
    tx: Tx,
    id: LastResort<string>,
    work: WorkIn<Tx, [result: never]>,
    options?: Tx extends SqlDatabase ? undefined : UndoOptions,
  ): unknown
}

type AnyTransaction = AsyncTransaction | SyncTransaction | SqlDatabase
type WorkIn<Tx, Values extends unknown[]> = Tx extends SqlDatabase
  ? Parameters<DatabaseParticipant['apply']>[2]
  : (...values: Values) => Tx extends AsyncTransaction ? Promise<unknown> : unknown

/** A result arrives as it is stored, the first time too. */
export type EffectResult<Result> = Result extends Refusal ? Result : AsStored<Result>

/** As `SyncParticipant`, in a transaction of an asynchronous client or an ORM. */
export interface AsyncParticipant {
  /** Runs the work once for this id. A repeat gets the first result. @throws {Refusal} the id has been undone. */
  apply<Result>(
    tx: AsyncTransaction,
    id: string & IfConcrete<Result>,
    work: () => Promise<Result>,
  ): Promise<EffectResult<Result>>
  apply<Result>(tx: AsyncTransaction, id: string, work: () => Promise<Result>): Promise<Result>
  /** For TCC: makes final what `apply` reserved, once. */
  confirm<Result>(
    tx: AsyncTransaction,
    id: string,
    work: (result: Result) => Promise<unknown>,
  ): Promise<void>
  /** Undoes what `apply` did, once. If it has not come yet, the work is left out and the late `apply` is refused. */
  undo<Result>(
    tx: AsyncTransaction,
    id: string,
    work: (result: Result) => Promise<unknown>,
    options?: UndoOptions,
  ): Promise<void>
}

export interface UndoOptions {
  /** Runs in place of the work if no `apply` took effect, to release what a failed one may have left outside the database. */
  readonly ifNotApplied?: (() => unknown) | undefined
}

export interface SyncParticipant {
  /**
   * Runs the work once for this id. A repeat gets the first result. If the work returns a refusal, its writes are
   * rolled back to a savepoint, and the refusal is recorded. An error from the work passes through: roll back, and nothing is
   * recorded.
   * @throws {Refusal} the id has been undone.
   */
  apply<Result>(
    tx: SyncTransaction,
    id: string & IfConcrete<Result>,
    work: () => Result,
  ): EffectResult<Result>
  apply<Result>(tx: SyncTransaction, id: string, work: () => Result): Result
  /** For TCC: makes final what `apply` reserved, once. @throws {InvalidArgumentError} it is not applied. @throws {Refusal} the work refused. */
  confirm<Result>(tx: SyncTransaction, id: string, work: (result: Result) => unknown): void
  /**
   * Undoes what `apply` did, once. If it has not come yet, the work is left out and the late `apply` is refused.
   * @throws {Refusal} the work refused, so nothing was undone.
   */
  undo<Result>(
    tx: SyncTransaction,
    id: string,
    work: (result: Result) => unknown,
    options?: UndoOptions,
  ): void
}

export interface ParticipantOptions {
  /**
   * How long an id is kept after it was confirmed, undone or refused. Choose it above the longest delay of a request.
   * 1_000 to 100 years.
   * @defaultValue 30 days
   */
  readonly retainMs?: number
  /**
   * How long an id is kept while it is only applied. After that its `undo` undoes nothing and its `confirm` fails, so choose
   * it above the time for which a transaction can stay parked. 1_000 to 100 years.
   * @defaultValue forever
   */
  readonly appliedRetainMs?: number
  /**
   * The database in which `node.start()` creates the table `holdfast_effects`. Without it, run `npx holdfast migrate` for
   * Postgres, MySQL and MariaDB.
   */
  readonly database?: Driver<'database'>
}
