/**
 * The keys whose old values a failed change has left in the store. Their removal is retried while the process runs.
 */
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { CacheContext } from '../context.ts'

export interface PendingDrops {
  has(key: string): boolean
  /** Beyond 10_000 pending keys, an entry stays until it expires. */
  add(key: string): void
  /** Runs a change that replaces the old value, so that no retry removes the new one. */
  replace<Result>(key: string, change: () => Promise<Result>): Promise<Result>
  /** Waits for the removals, and warns if `drainMs` is over first. */
  drain(drainMs: number): Promise<void>
}

interface PendingDrop {
  /** Counts the failed changes. An attempt covers only those before it. */
  failures: number
  attempt?: Promise<unknown> | undefined
}

const pendingMax = 10_000
const batchMax = 100
const pauseMs = 1_000

/** @param drop reports its own failures. */
export function createPendingDrops(
  { node, name, stopped, pause }: CacheContext,
  byServer: (keys: readonly string[]) => readonly (readonly string[])[],
  drop: (keys: readonly string[]) => Promise<void>,
): PendingDrops {
  const { timers } = node.runtime
  const pending = new Map<string, PendingDrop>()
  let dropping: Promise<void> | undefined

  function track<Result>(keys: readonly string[], change: Promise<Result>): Promise<Result> {
    for (const key of keys) {
      const entry = pending.get(key)
      if (!entry) continue
      const { failures } = entry
      const end = (isDone: boolean) => () => {
        entry.attempt = undefined
        if (isDone && entry.failures === failures) pending.delete(key)
      }
      entry.attempt = change.then(end(true), end(false))
    }
    return change
  }
  async function dropInBatches(keys: readonly string[]): Promise<void> {
    for (let from = 0; from < keys.length && !stopped.aborted; from += batchMax) {
      const batch = keys
        .slice(from, from + batchMax)
        .filter((key) => pending.has(key) && !pending.get(key)?.attempt)
      if (batch.length > 0) await track(batch, drop(batch))
    }
  }
  async function dropAll(): Promise<void> {
    do {
      await Promise.allSettled(byServer([...pending.keys()]).map(dropInBatches))
      if (pending.size > 0) await pause(pauseMs)
    } while (pending.size > 0 && !stopped.aborted)
    dropping = undefined
  }

  return {
    has: (key) => pending.size > 0 && pending.has(key),
    add(key) {
      const entry = pending.get(key)
      if (entry) entry.failures += 1
      else if (pending.size < pendingMax) pending.set(key, { failures: 1 })
      if (!stopped.aborted) dropping ??= withoutContext(timers, dropAll)
    },
    async replace(key, change) {
      while (pending.get(key)?.attempt) await pending.get(key)?.attempt
      return track([key], change())
    },
    async drain(drainMs) {
      if (dropping && pending.size > 0) await settledWithin(timers, drainMs, dropping)
      const subject = `the removal of outdated entries from the cache "${name}"`
      if (pending.size > 0) node.observer.event('drainExpired', { subject })
    },
  }
}
