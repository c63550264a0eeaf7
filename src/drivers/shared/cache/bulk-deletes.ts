/**
 * `clear` and `trim` for a cache in a SQL table. They delete in batches, so that no statement holds its locks for long.
 */
import type { CacheStore } from '../../../core/ports/data/cache-store.ts'

export const deletesMax = 1_000
/** Finding the surplus sorts a whole space, so one search serves many batches. */
export const surplusMax = 50_000

export interface CacheTable {
  /** The next `deletesMax` keys in order, with or without a value. */
  keysAfter(space: string, after: string): Promise<readonly string[]>
  /** Up to `surplusMax` keys with or without the prefix, other than those of the `keep` values that expire last. */
  surplus(
    space: string,
    prefix: string,
    hasPrefix: boolean,
    keep: number,
  ): Promise<readonly string[]>
  /** Deletes rows without logging them. */
  remove(space: string, keys: readonly string[]): Promise<unknown>
  /** Leaves a gap in the change log, which the watchers of every release report as `all`. */
  resetLog(space: string): Promise<unknown>
}

export function bulkDeletes(table: CacheTable): Required<Pick<CacheStore, 'clear' | 'trim'>> {
  async function evict(space: string, prefix: string, hasPrefix: boolean, keep: number) {
    for (;;) {
      const keys = await table.surplus(space, prefix, hasPrefix, keep)
      for (let from = 0; from < keys.length; from += deletesMax)
        await table.remove(space, keys.slice(from, from + deletesMax))
      if (keys.length < surplusMax) return
    }
  }
  return {
    async clear(space) {
      for (let after: string | undefined = ''; after !== undefined;) {
        const keys = await table.keysAfter(space, after)
        if (keys.length > 0) await table.remove(space, keys)
        after = keys[deletesMax - 1]
      }
      await table.resetLog(space)
    },
    async trim(space, { entriesMax, prefix, prefixedMax }) {
      await evict(space, prefix, false, entriesMax)
      await evict(space, prefix, true, prefixedMax)
    },
  }
}

/**
 * Writers sweep too, from their first row on, because a process may not live until its periodic sweep. That reports failures.
 * @returns a function that counts inserted rows.
 */
export function sweepOnInserts(sweep: () => Promise<unknown>): (rows: number) => void {
  let rowsLeft = 0
  return (rows) => {
    rowsLeft -= rows
    if (rowsLeft >= 0) return
    rowsLeft += deletesMax / 2
    sweep().catch(() => {})
  }
}
