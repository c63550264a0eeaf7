/**
 * The routes of statements that write or lock sharded rows. They fence their shard keys, so that no row moves meanwhile.
 */
import type { SqlRequest } from '../../sql/pool/types.ts'
import type { Insert, Select, UpdateOrDelete } from '../../sql/syntax/tree.ts'
import type { Naming } from '../physical.ts'
import type { TableUse } from '../plan.ts'
import type { Keys } from '../values.ts'
import type { Filtered, FindKeysRoute } from './find-keys.ts'
import type { NewRows } from './new-rows.ts'

/** Reads before a write, for what no single database can check. */
export type Check =
  | {
      /** `conflicts` looks for the rows that an upsert would meet under other keys. */
      readonly kind: 'new rows' | 'conflicts' | 'unique insert'
      readonly insert: Insert
      readonly placed: NewRows
    }
  | { readonly kind: 'unique update'; readonly tree: UpdateOrDelete; readonly naming: Naming }
  | {
      readonly kind: 'distinct ids'
      readonly tree: Filtered
      readonly use: TableUse
      readonly naming: Naming
    }

interface Keyed {
  readonly keys: Keys
  readonly checks: readonly Check[]
}

/** One statement under one key. Without a key it can match no row. */
export interface WriteRoute extends Keyed {
  readonly kind: 'write'
  readonly request: SqlRequest
}

/** One statement for each physical table that gets rows. */
export interface SplitInsertRoute extends Keyed {
  readonly kind: 'split insert'
  readonly insert: Insert
  readonly placed: NewRows
  /** Whether it reads sharded tables too. */
  readonly hasReaders: boolean
}

/** One UPDATE or DELETE for each database and physical table. */
export interface SplitChangeRoute extends Keyed {
  readonly kind: 'split change'
  readonly tree: UpdateOrDelete
  readonly confinement: Confinement
  /** Whether the keys have several physical tables. */
  readonly isSplit: boolean
  /** Whether one query must lock the rows of all physical tables first. */
  readonly mustChoose: boolean
}

/** Whether the keys are added to WHERE. They are `hidden` from the optimizer for MySQL's `sql_safe_updates`. */
export type Confinement = 'none' | 'added' | 'hidden'

export interface SplitLockRoute extends Keyed {
  readonly kind: 'split lock'
  readonly tree: Select
  readonly leader: TableUse
  /** 1 or -1 if the keys must be locked in order, and otherwise 0. */
  readonly direction: number
}

/** A database must first compute the keys of the new rows, or select the rows themselves. */
export interface LateInsertRoute {
  readonly kind: 'compute keys' | 'select rows'
  readonly insert: Insert
}

export type KeyedRoute = WriteRoute | SplitInsertRoute | SplitChangeRoute | SplitLockRoute
export type FencedRoute = KeyedRoute | FindKeysRoute | LateInsertRoute
