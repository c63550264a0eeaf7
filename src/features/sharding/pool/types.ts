/**
 * The parts of `shards().pool()`. A session gives a statement access to the databases, routing finds its keys and physical
 * tables, and the merger combines the rows of several shards.
 */

import type { Steps } from '../database/shard.ts'
import type { Router, ShardView } from '../map/router.ts'
import type { CanonicalKey } from '../map/shard-key.ts'
import type { Scopes } from '../merge/scopes.ts'
import type { QueryCatalog } from '../query/logical-catalog.ts'
import type { Send, SqlClient, SqlRequest, SqlResult } from '../sql/pool/types.ts'
import type { Edit, TableReference } from '../sql/syntax/tree.ts'

export interface ReadTarget {
  readonly view: ShardView
  /**
   * Lends a connection, which may lead to a replica. Rejects if the view turns out to be stale.
   * @param isSnapshot whether the work has several statements that must see one state.
   */
  use<Result>(work: (connection: unknown) => Promise<Result>, isSnapshot?: boolean): Promise<Result>
  /** Like `use`, but without the role and search path of the session. Absent if `use` applies no settings. */
  useAsOwner?<Result>(work: (connection: unknown) => Promise<Result>): Promise<Result>
  /** Only on SQLite, where a snapshot must be synchronous and `use` gives none. */
  read?<Result>(steps: Steps<Result>): Promise<Result>
}

/** `any` is one database that answers, for broadcast tables. */
export type ReadScope = readonly CanonicalKey[] | 'all' | 'any'

/** Gives the work at least one database, and runs it again if a bucket moved meanwhile. */
export type ReadShards = <Result>(
  scope: ReadScope,
  work: (targets: readonly ReadTarget[]) => Promise<Result>,
) => Promise<Result>

export interface WriteTarget {
  readonly keys: readonly CanonicalKey[]
  readonly send: Send
  /** Runs the text when the work has ended, even by an error. Migrations lack it. */
  readonly restoreWith?: (text: string) => void
}

/** Entries of a unique index. */
export interface UniqueValues {
  /** Names the index, alike in all processes. */
  readonly index: string
  /** Distinct, sorted, and in hexadecimal. */
  readonly hashes: readonly string[]
}

/** The databases as one statement sees them, inside or outside a transaction. */
export interface ShardAccess {
  readonly router: Router
  readonly client: SqlClient
  /** The keys that the open transaction has written or locked. */
  readonly keys: readonly CanonicalKey[]
  /** Whether waiting for another connection could deadlock. */
  readonly holdsConnections: boolean
  /** Whether the statement is outside a transaction. */
  readonly isAutocommit?: boolean
  /** Whether `write` takes several keys. */
  readonly isAtomic: boolean
  /** Sees the open transaction's own writes. */
  readonly read: ReadShards
  /** For finding the keys of a write: never a replica, and the newest rows where a write would see them. */
  readonly readPrimary: ReadShards
  /** As `readPrimary`, also where a snapshot of MySQL hides newer rows. A database can appear twice. */
  readonly readKeys?: ReadShards
  /** As `readPrimary`, for what a unique index would check: any shard at any isolation level. */
  readonly readUnique?: ReadShards
  /** Names tables that views or functions read for the statement, so that its reads see the transaction's broadcast. */
  addHiddenTables?(tables: readonly string[]): void
  /** Locks the values in these databases, until the statement's transaction has ended. */
  lockValues?(scope: ReadScope, values: UniqueValues): Promise<void>
  /** Fences the keys, and runs the work once, with a target for each database. Its statements apply together or not at all. */
  write<Result>(
    keys: readonly CanonicalKey[],
    work: (targets: readonly WriteTarget[]) => Promise<Result>,
  ): Promise<Result>
  /** `write` for one key and one statement, in fewer round trips. */
  writeOne(key: CanonicalKey, request: SqlRequest): Promise<SqlResult>
  /** Writes to broadcast tables, or locks their rows. */
  readonly broadcast: Send
  /**
   * Runs in the database of the tables that are not sharded.
   * @param isGuarded whether the guard refuses its changes to tables that another process has sharded.
   */
  unsharded(request: SqlRequest, isWrite: boolean, isGuarded?: boolean): Promise<SqlResult>
  /** Runs a query that names no table. */
  readonly tableless: Send
}

/** What routing has proved about a query of several keys, for the values of one call. */
export interface ReadRoute {
  readonly scope: ReadScope
  /** Each reference to a sharded table. */
  readonly tables: ReadonlyMap<TableReference, RoutedTable>
  readonly catalog: QueryCatalog
  readonly scopes: Scopes
  withCatalog(catalog: QueryCatalog): ReadRoute
  /**
   * Edits that name the physical tables, and hide the rows of buckets that the view does not hold.
   * @param chosen one physical table for some references. The others read a union of theirs.
   */
  edits(view: ShardView, chosen?: ReadonlyMap<TableReference, string>): readonly Edit[]
}

export interface RoutedTable {
  /** The physical tables that can have rows of the result. */
  readonly names: readonly string[]
}
