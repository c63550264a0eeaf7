/**
 * A leased row is one that only the holder of a lease should lock, such as the row of a fence. The row lock lasts as long as
 * its transaction, so it outlives the lease if the holder freezes.
 */
import type { Observer } from '../../observability/observer.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { Database, PartStatement } from '../../ports/transaction.ts'
import type { Clock, Timers } from '../../runtime/clock.ts'

export interface WaitContext {
  readonly runtime: {
    readonly clock: Pick<Clock, 'monotonicMs'>
    readonly timers: Pick<Timers, 'schedule'>
  }
  readonly observer: Pick<Observer, 'event'>
}

export interface RowHolder {
  readonly context: WaitContext
  /** How long a former holder's transaction may be idle, or block this one, before it is ended. */
  readonly ttlMs: number
  isHeld(): boolean
  /** Since when the lease has been held, on the monotonic clock. */
  readonly sinceMs?: number
  /** Asks the lease's engine, so that `isHeld` soon reflects an eviction. */
  recheck?(): void
  /** These can lend a second connection, which may or may not lead to the row's server. */
  store?(): Promise<DatabaseStore | undefined>
  readonly database?: Database<unknown>
}

export interface LeasedRow {
  /** For messages. */
  readonly name: string
  readonly table: string
  /** The columns of the primary key, in its order. */
  readonly key: Readonly<Record<string, string>>
  readonly holder: RowHolder
  /** For a table with the column `token`. Without it, every other transaction on the row is a former holder's. */
  readonly token?: bigint
  /** On Postgres, first looks for transactions without advisory locks, which is slow. The statement must be idempotent. */
  readonly findsUnmarked?: boolean
}

/** On Postgres it has the form `INSERT … VALUES (…) ON CONFLICT … RETURNING …`, with placeholders only in `VALUES`. */
export interface LeasedStatement extends PartStatement {
  readonly row: LeasedRow
}

/** The transaction that has locked a row. */
export interface Blocker {
  /** Differs between the transactions of one session. */
  readonly id: string
  readonly session: string
  /** The statement with which an operator ends it. */
  readonly command: string
  readonly token?: bigint | undefined
  readonly ageMs?: number | undefined
  readonly idleMs: number | undefined
  /** It is known not to be a former holder's, or cannot be told from one that is not. */
  readonly isProtected: boolean
  /** Set if ending its session is not safe: what an operator does instead. */
  readonly manualRemedy?: string | undefined
  /** @returns the privilege that this connection lacks, or whether the transaction was still there. */
  end(): Promise<string | boolean>
}
