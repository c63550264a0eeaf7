/**
 * How caches and other features follow table changes. It imports only types, so they do not load the triggers' code.
 */
import type { Follower, Following } from './follower.ts'
import type { KeyComparison } from './options.ts'
import type { TableReader } from './table-reader.ts'

export const changeSource: unique symbol = Symbol.for('holdfast.changeSource')

export interface ChangeSource {
  /** Differs for another name, table or key. */
  readonly feedId: string
  /** Whether the user gets keys as lists. */
  readonly hasListKey: boolean
  /** `undefined` until the table has been inspected. */
  comparison(): KeyComparison | undefined
  /** Installs the triggers if necessary. Every commit after it has resolved reaches the follower. */
  follow(follower: Follower): Promise<Following>
  /** Installs the triggers if necessary. */
  reader(): Promise<TableReader>
}

/** @returns `undefined` unless `tableChanges` returned the value. */
export const sourceOf = (value: unknown): ChangeSource | undefined =>
  (value as { readonly [changeSource]?: ChangeSource } | undefined)?.[changeSource]
