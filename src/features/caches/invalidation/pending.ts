/**
 * Read-your-writes for `invalidate`. Holdfast cannot observe the user's commit, so from the call until the removal or a rollback, the
 * keys are pending and reads in this process bypass the cache. Pending keys are kept out of the near tier, so its hits need no check.
 */
import type { CacheContext, Timestamp } from '../context.ts'
import { tagPrefix } from '../entries/keys.ts'
import { tagVersionsOf } from '../entry.ts'

/** One call of `invalidate`, or one statement of a call with many keys. */
export interface PendingCall {
  /** See `callId`. */
  readonly id: string
  /** The stored keys, of entries and tags, that are still pending. */
  readonly keys: Set<string>
  readonly calledMs: number
  /** Its id on Postgres, and the user's object on SQLite. */
  readonly transaction: unknown
}

export interface Pending {
  readonly calls: ReadonlyMap<string, PendingCall>
  add(call: PendingCall): void
  /** @param keys default: all of the call. */
  settle(id: string, keys?: readonly string[]): void
  hasKey(storedKey: string): boolean
  /** Whether the entry may have a tag that was pending at any time since this `tick`. */
  hasTagOf(text: string | undefined, since: number): boolean
}

export const callId = ([at, count]: Timestamp): string => `${at}/${count}`

/** Reached only while removals fail. The oldest calls then stop bypassing the cache. */
const keysMax = 100_000

export function createPending(
  { tick }: CacheContext,
  invalidateLocally: (storedKeys: readonly string[]) => void,
): Pending {
  const calls = new Map<string, PendingCall>()
  const counts = new Map<string, number>()
  let keyCount = 0
  let tagCount = 0
  let tagSettledAt = 0

  function count(keys: readonly string[], by: 1 | -1): void {
    for (const key of keys) {
      const left = (counts.get(key) ?? 0) + by
      if (left > 0) counts.set(key, left)
      else counts.delete(key)
      if (!key.startsWith(tagPrefix)) continue
      tagCount += by
      if (left === 0) tagSettledAt = tick()
    }
    keyCount += by * keys.length
    invalidateLocally(keys)
  }
  function settle(id: string, keys?: readonly string[]): void {
    const call = calls.get(id)
    if (call === undefined) return
    count(
      [...(keys ?? call.keys)].filter((key) => call.keys.delete(key)),
      -1,
    )
    if (call.keys.size === 0) calls.delete(id)
  }

  return {
    calls,
    settle,
    add(call) {
      calls.set(call.id, call)
      count([...call.keys], 1)
      for (const oldest of calls.keys()) {
        if (keyCount <= keysMax) break
        settle(oldest)
      }
    },
    hasKey: (storedKey) => keyCount > 0 && counts.has(storedKey),
    hasTagOf: (text, since) =>
      (tagCount > 0 || since < tagSettledAt) &&
      (tagVersionsOf(text)?.some(([key]) => since < tagSettledAt || counts.has(key)) ?? false),
  }
}
