/**
 * The shared tier of a cache puts its store behind a timeout and a circuit breaker, so an unresponsive engine delays one
 * reader a second instead of all. Failed deletions are retried while the process runs.
 */

import { errorFields } from '../../errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../errors.ts'
import type { CacheAnswer, CacheClaim, CacheStore } from '../../ports/data/cache-store.ts'
import { timeoutExecutor } from '../../resilience/timeout.ts'
import { withoutContext } from '../../runtime/lifecycle/continuation.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import type { CacheContext } from './context.ts'
import type { Cleanup } from './entries/cleanup.ts'

export interface SharedTier {
  open(): Promise<CacheStore>
  /** Calls the store even if the circuit is open. */
  execute<Result>(operation: (store: CacheStore) => Promise<Result>): Promise<Result>
  read(key: string, claim?: CacheClaim): Promise<CacheAnswer>
  readAll(keys: readonly string[]): Promise<readonly CacheAnswer[]>
  /** Drops a key, and returns what it held. */
  take(key: string): Promise<CacheAnswer>
  /** Retries the deletion in the background. Beyond 10_000 pending keys, an entry stays until it expires. */
  dropLater(key: string): void
  /** Waits for those deletions, and warns if `drainMs` is over first. */
  drain(drainMs: number): Promise<void>
}

const pauseMs = 1_000
export const readsMax = 1_000
const pendingDropsMax = 10_000

/** @param onChange receives the notifications of the store's `watch`. */
export function createSharedTier(
  { node, name, stopped, pause }: CacheContext,
  { timeoutMs, hasLoad }: { readonly timeoutMs: number; readonly hasLoad: boolean },
  onChange: Parameters<CacheStore['watch']>[1] | undefined,
  cleanup: Pick<Cleanup, 'start'>,
  openStore: () => Promise<CacheStore> = () => node.port('cache'),
): SharedTier {
  const { runtime, observer } = node
  const timeout = timeoutExecutor(runtime, { timeoutMs })
  const pendingDrops = new Set<string>()
  let dropping: Promise<void> | undefined
  let store: CacheStore | undefined
  let outage: { readonly error: UnavailableError; retryAtMs: number } | undefined

  /** @param canBypass the caller can use the source, so it does not wait for the tables beyond its time limit. */
  async function open(canBypass = false): Promise<CacheStore> {
    const opened = await openStore()
    if (opened.prepare && !canBypass) await opened.prepare()
    stopped.throwIfAborted()
    if (!store) withoutContext(runtime.timers, () => cleanup.start(opened))
    if (!store && onChange)
      stopped.addEventListener('abort', opened.watch(name, onChange), { once: true })
    store = opened
    return opened
  }
  async function execute<Result>(
    operation: (store: CacheStore) => Promise<Result>,
    canBypass = false,
  ): Promise<Result> {
    try {
      const target = store ?? (await open(canBypass))
      const result = await timeout.execute(() => operation(target))
      if (outage) observer.event('cacheFound', { cache: name })
      outage = undefined
      return result
    } catch (cause) {
      if (stopped.aborted || outcomeOf(cause) === 'invalid') throw cause
      if (!outage) observer.event('cacheLost', { cache: name, ...errorFields(cause) })
      const error = new UnavailableError(`the store of the cache "${name}" does not answer`, {
        cause,
      })
      outage = { error, retryAtMs: runtime.clock.monotonicMs() + pauseMs }
      throw cause
    }
  }
  async function dropAll(): Promise<void> {
    while (pendingDrops.size > 0 && !stopped.aborted) {
      const keys = [...pendingDrops].slice(0, 100)
      for (const key of keys) pendingDrops.delete(key)
      // `execute` reports the outage and the recovery.
      await execute((target) => target.drop(name, keys)).catch(() => {
        for (const key of keys) pendingDrops.add(key)
        return pause(pauseMs)
      })
    }
    dropping = undefined
  }

  const executeUnlessDown: SharedTier['execute'] = (operation) => {
    if (outage) {
      const nowMs = runtime.clock.monotonicMs()
      if (nowMs < outage.retryAtMs) return Promise.reject(outage.error)
      outage.retryAtMs = nowMs + pauseMs
    }
    return execute(operation, hasLoad)
  }
  async function readAll(target: CacheStore, keys: readonly string[]) {
    if (!target.readAll) return Promise.all(keys.map((key) => target.read(name, key)))
    const pages: Promise<readonly CacheAnswer[]>[] = []
    for (let from = 0; from < keys.length; from += readsMax)
      pages.push(target.readAll(name, keys.slice(from, from + readsMax)))
    return (await Promise.all(pages)).flat()
  }

  return {
    open,
    execute,
    read: (key, claim) => executeUnlessDown((target) => target.read(name, key, claim)),
    readAll: (keys) => executeUnlessDown((target) => readAll(target, keys)),
    take: (key) =>
      execute(async (target) => {
        let old = target.capabilities.reportsDrops ? { leftMs: 0 } : await target.read(name, key)
        await target.drop(name, [key], (_, answer) => {
          old = answer
        })
        return old
      }),
    dropLater(key) {
      if (pendingDrops.size < pendingDropsMax) pendingDrops.add(key)
      if (!stopped.aborted) dropping ??= withoutContext(runtime.timers, dropAll)
    },
    async drain(drainMs) {
      if (dropping) await settledWithin(runtime.timers, drainMs, dropping)
      const subject = `the removal of outdated entries from the cache "${name}"`
      if (dropping) observer.event('drainExpired', { subject })
    },
  }
}

/** A `catch` handler for calls that the cache can do without. */
export function rethrowInvalid(error: unknown): undefined {
  if (outcomeOf(error) === 'invalid') throw error
  return undefined
}
