/**
 * A branch as its author writes it.
 */

import type { Refusal } from '../../../core/errors/errors.ts'
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { Database, Isolation } from '../../../core/ports/transaction.ts'
import type { BranchResponse, RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import type { Schema } from '../../../core/values/schema.ts'
import type { ShardKey } from '../../sharding/map/shard-key.ts'
import type { ParticipantOptions } from '../participant/types.ts'
import type { HttpEndpoint } from '../remote/endpoint.ts'
import type { BranchCall } from '../remote/wire.ts'
import type { Answer, StoredResult } from '../steps/step.ts'
import type { BranchInput } from './accepted-input.ts'

export interface BranchContext<Tx> {
  /** The open transaction. Do not commit or keep it. */
  readonly tx: Tx
  /** The same for every request of this branch. */
  readonly id: string
  /** For calls of other systems. The same for every repeat, but different for each phase. */
  readonly idempotencyKey: string
  readonly gid: string
  readonly branchId: string
  /** Aborts at the deadline. */
  readonly signal: AbortSignal
}

/**
 * Registers a further branch with the coordinator, which needs the option `joins`, and calls its first phase. If it fails
 * or refuses, so does this branch, even if you catch the error. A handler can call it up to 99 times.
 */
export type Join = <Input, Result>(
  remote: RemoteBranch<Input, Result>,
  input: Input,
) => Promise<Result | undefined>

type FirstPhase<Input, Result, Context> = (input: Input, context: Context) => Answer<Result>
type SecondPhase<Input, Result, Tx> = (
  input: Input,
  context: BranchContext<Tx> & { readonly result: StoredResult<Exclude<Result, Refusal>> },
) => unknown

/** What `shards()` returns. */
interface ShardedDatabase<Tx> {
  shard(key: ShardKey): Database<Tx>
}

/** Give `try`, `confirm` and `cancel`; or `run`, with or without `compensate`; or `prepare`. */
export interface BranchOptions<Input, Result, Tx> extends Omit<ParticipantOptions, 'database'> {
  /** `postgres(pool)`, `mysql(pool)`, `mariadb(pool)`, `ormDatabase(orm)`, `sqlite(connection)` with synchronous handlers, or `shards(…)`. */
  readonly database: Database<Tx> | ShardedDatabase<Tx>
  /** With `shards(…)`: the shard key of the rows that the handlers write. It must never change for an input. */
  readonly shardKey?: (input: Input) => ShardKey
  /** A Standard Schema, which validates the input of the first phase. The second phase gets the same output. */
  readonly input?: Schema<Input>
  /** For TCC: reserves. The result is stored as JSON, at most 65_536 characters. */
  readonly try?: FirstPhase<Input, Result, BranchContext<Tx> & { readonly join: Join }>
  /** Makes a reservation final. */
  readonly confirm?: SecondPhase<Input, Result, Tx>
  /** Releases a reservation. It runs only after a `try` that took effect. */
  readonly cancel?: SecondPhase<Input, Result, Tx>
  /** For sagas and messages. */
  readonly run?: FirstPhase<Input, Result, BranchContext<Tx>>
  /** Undoes a `run` that took effect. Omit it if there is nothing to undo. */
  readonly compensate?: SecondPhase<Input, Result, Tx>
  /** Runs in place of `cancel` or `compensate` if the first phase took no effect, to release what it left outside the database. */
  readonly ifNotApplied?: (input: Input, context: BranchContext<Tx>) => unknown
  /** For two-phase commit: the work of an XA branch, on a pool of pg or mysql2. */
  readonly prepare?: FirstPhase<Input, Result, BranchContext<Tx> & { readonly join: Join }>
  /**
   * The SQL isolation level. `prepare` has that of the connection instead.
   * @defaultValue 'read committed'
   */
  readonly isolation?: Isolation
  /**
   * Time limit of a request. A first phase also ends at the caller's deadline. 1 to 86_400_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
}

/** On a `sqliteDatabase`, handlers only return statements. An unmet `expect` of the first phase is a refusal. */
export type BatchBranchOptions<Input> = Pick<
  BranchOptions<Input, never, never>,
  'input' | 'retainMs' | 'appliedRetainMs'
> & {
  /** The database in which the statements run. */
  readonly database: SqlDatabase
} & {
  readonly [Handler in 'try' | 'confirm' | 'cancel' | 'run' | 'compensate']?: FirstPhase<
    Input,
    readonly SqlStatement[],
    ReceivedCall['context']
  >
}

/** What `branch()` returns. It does not authenticate its callers. */
export interface LocalBranch<Input = unknown, Result = unknown> extends HttpEndpoint {
  readonly name: string
  /** The handler of a `procedure<BranchCall<Input>, BranchResponse<Result>>()`. */
  readonly rpc: (call: BranchCall<Input>) => Promise<BranchResponse<Result>>
}

export type AnyOptions = BranchOptions<unknown, unknown, unknown> & {
  /** With `shardKey`, it is only the key of `shardAccess`. */
  readonly database: Database<unknown>
}

export interface ReceivedCall {
  readonly call: BranchCall
  readonly context: Omit<BranchContext<unknown>, 'tx'>
  /** Set if the caller expects an XA branch to register itself under this URL, as DTM's SDKs do. */
  readonly ownUrl: string | undefined
  readonly input: BranchInput
}

export interface BranchExecutor {
  start(): Promise<void>
  /** A refusal that is not known to be final may be thrown. */
  execute(received: ReceivedCall): Promise<BranchResponse>
}
