/**
 * The options and the report of `erase`.
 */
import type { Driver } from '../../core/ports/driver.ts'
import type { Waiting } from '../../core/ports/node.ts'

export interface EraseOptions extends Waiting {
  /** The values to look for, such as an email address and a phone number. Up to 10_000, each of 1 to 1_000 characters. */
  readonly text: string | readonly string[]
  /**
   * Erases what can be erased. Without it, nothing changes.
   * @defaultValue false
   */
  readonly confirm?: boolean
  /** Further databases with tables of Holdfast, such as those of participants. The node's `database` is always searched. */
  readonly databases?: readonly Driver<'database'>[]
}

/** What `erase` has found and done. It holds none of the values. */
export interface ErasureReport {
  /** Whether nothing remains, and everything could be searched. It says nothing about `notCovered`. */
  readonly isClean: boolean
  /** One for each feature and name that had a value. */
  readonly findings: readonly ErasureFinding[]
  /** Storage of this node that could not be searched. */
  readonly unsearched: readonly {
    readonly what: string
    readonly reason: string
    readonly remedy: string
  }[]
  /** Copies that may exist where no erasure looks, such as backups. */
  readonly notCovered: readonly { readonly what: string; readonly remedy: string }[]
  /** The engine that was searched for each port, such as `{ cache: 'redis' }`. */
  readonly engines: Readonly<Record<string, string>>
}

/** The items of one feature and name that had a value, or that could not be read. */
export interface ErasureFinding {
  /** Such as `job`, `saga` or `cache`. */
  readonly feature: string
  /** `[hidden]` if it holds a value. */
  readonly name: string
  /** How many items had a value. */
  readonly found: number
  /** How many were deleted, or lost their payload. An item whose id holds a value also counts as remaining. */
  readonly erased: number
  /** What is still stored, by reason. */
  readonly remaining: readonly {
    readonly reason: ErasureReason
    readonly count: number
    readonly remedy: string
    /** The first ten ids that hold no value, for work that needs an operator. */
    readonly ids: readonly string[]
  }[]
}

export type ErasureReason =
  | 'not-confirmed'
  | 'unfinished'
  | 'prevents-repeat'
  | 'immutable'
  | 'in-use'
  | 'unreadable'
  | 'failed'
