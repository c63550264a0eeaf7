/**
 * The shared tier of a cache puts each server of its store behind a timeout and a circuit breaker, so an unresponsive server
 * delays one reader a second instead of all. Until a failed deletion has been repeated, its key is a miss in this process.
 */

import { outcomeOf, UnavailableError } from '../../core/errors/errors.ts'
import type {
  CacheAnswer,
  CacheChanges,
  CacheClaim,
  CacheStore,
} from '../../core/ports/data/cache-store.ts'
import {
  createResponseLimit,
  isStoreOverloaded,
} from '../../core/primitives/calls/response-limit.ts'
import { withoutContext } from '../../core/runtime/lifecycle/continuation.ts'
import type { CacheContext } from './context.ts'
import type { Cleanup } from './entries/cleanup.ts'
import type { NearTier } from './near-tier.ts'
import type { CircuitState } from './store/circuits.ts'
import { type CallKind, createStoreHealth } from './store/health.ts'
import { createPendingDrops } from './store/pending-drops.ts'

type Operation<Result> = (store: CacheStore) => Promise<Result>

export interface SharedTier {
  /** @param canBypass the caller can use the source, so it does not wait for the tables beyond its time limit. */
  open(canBypass?: boolean): Promise<CacheStore>
  /** Calls the store even if a circuit is open. A success closes that of the key's server, and a failure opens none. */
  execute<Result>(operation: Operation<Result>, key?: string): Promise<Result>
  read(key: string, claim?: CacheClaim): Promise<CacheAnswer>
  /** The keys of a server that fails are misses, unless all servers fail. */
  readAll(keys: readonly string[]): Promise<readonly CacheAnswer[]>
  /** Reads the change log of a space, if the store has one. */
  changes(space: string, after?: string): Promise<CacheChanges | undefined>
  put(key: string, text: string, retainMs: number): Promise<void>
  /** Drops a key, and returns what it held. */
  take(key: string): Promise<CacheAnswer>
  /** Retries the deletion in the background. Beyond 10_000 pending keys, an entry stays until it expires. */
  dropLater(key: string): void
  /** Waits for those deletions, and warns if `drainMs` is over first. */
  drain(drainMs: number): Promise<void>
  /** The circuit for reads of each server. A store that does not name its servers has one, `default`. */
  servers(): { server: string; state: CircuitState }[]
}

export const readsMax = 1_000
const defaultServer = 'default'
const miss: CacheAnswer = { leftMs: 0 }

/** @param near receives the notifications of the store's `watch`. */
export function createSharedTier(
  context: CacheContext,
  { timeoutMs, hasLoad }: { readonly timeoutMs: number; readonly hasLoad: boolean },
  near: Pick<NearTier<unknown>, 'invalidate' | 'polls'> | undefined,
  cleanup: Pick<Cleanup, 'start'>,
  openStore: () => Promise<CacheStore> = () => context.node.port('cache'),
): SharedTier {
  const { node, name, stopped } = context
  const { runtime } = node
  const subject = `the store of the cache "${name}"`
  const limit = createResponseLimit(node, { subject, timeoutMs, hasSeveralServers: true })
  const health = createStoreHealth(context)
  const drops = createPendingDrops(context, byServer, async (keys) => {
    await call('write', (target) => target.drop(name, keys), keys[0])
  })
  let store: CacheStore | undefined

  const serverOf = (key: string | undefined, space = name): string =>
    (key === undefined ? undefined : store?.serverOf?.(space, key)) ?? defaultServer

  function byServer(keys: readonly string[]): string[][] {
    const groups = new Map<string, string[]>()
    for (const key of keys) {
      const server = serverOf(key)
      if (!groups.get(server)?.push(key)) groups.set(server, [key])
    }
    return [...groups.values()]
  }

  async function open(canBypass = false): Promise<CacheStore> {
    const opened = await openStore()
    if (opened.prepare && !canBypass) await opened.prepare()
    stopped.throwIfAborted()
    if (!store) withoutContext(runtime.timers, () => cleanup.start(opened))
    if (!store && near) {
      const unwatch = opened.watch(name, near.invalidate, near.polls)
      stopped.addEventListener('abort', unwatch, { once: true })
    }
    store = opened
    return opened
  }

  async function call<Result>(
    kind: CallKind,
    operation: Operation<Result>,
    key: string | undefined,
    space?: string,
  ): Promise<Result> {
    const route = (): string => serverOf(key, space)
    const refusal = health.refusal(kind, route)
    if (refusal) throw refusal
    try {
      const target = store ?? (await open(hasLoad && kind !== 'write'))
      const result = await limit(target, operation(target))
      health.succeeded(kind, route)
      return result
    } catch (cause) {
      const isServerAtFault = outcomeOf(cause) !== 'invalid' && !isStoreOverloaded(cause)
      if (!stopped.aborted && isServerAtFault) health.failed(kind, route, cause)
      throw cause
    }
  }

  function claimKey(key: string, claim: CacheClaim): Promise<CacheAnswer> {
    if (drops.has(key)) {
      const message = `an old value of the cache "${name}" has yet to be removed from its store`
      return Promise.reject(new UnavailableError(message))
    }
    let answer: Promise<CacheAnswer> | undefined
    function send(target: CacheStore): Promise<CacheAnswer> {
      answer = target.read(name, key, claim)
      return answer
    }
    const claiming = call('claim', send, key)
    // A lease that arrives after the time limit has no holder. If it cannot be released, it expires.
    claiming.catch(() =>
      answer?.then(({ right }) => right && store?.release(right)).catch(() => {}),
    )
    return claiming
  }

  async function readPages(target: CacheStore, keys: readonly string[]) {
    const outdated = new Set(keys.filter(drops.has))
    const pages: Promise<readonly CacheAnswer[]>[] = []
    for (let from = 0; from < keys.length; from += readsMax) {
      const page = keys.slice(from, from + readsMax)
      pages.push(
        target.readAll?.(name, page) ?? Promise.all(page.map((key) => target.read(name, key))),
      )
    }
    const answers = (await Promise.all(pages)).flat()
    if (outdated.size === 0) return answers
    return answers.map((answer, index) => (outdated.has(keys[index] as string) ? miss : answer))
  }

  async function readAll(keys: readonly string[]): Promise<readonly CacheAnswer[]> {
    const target = store ?? (await call('read', async (opened) => opened, keys[0]))
    const readGroup = (group: readonly string[]) =>
      call('read', () => readPages(target, group), group[0])
    if (!target.serverOf) return readGroup(keys)
    if (health.areAllReadable()) {
      // After a failure, the reads below find and report the server.
      const answers = await limit(target, readPages(target, keys)).catch(rethrowInvalid)
      if (answers) return answers
    }
    const found = new Map<string | undefined, CacheAnswer>()
    const reads = byServer(keys).map(async (group) => {
      for (const [index, answer] of (await readGroup(group)).entries())
        found.set(group[index], answer)
    })
    await Promise.all(reads.map((read) => read.catch(rethrowInvalid)))
    if (found.size === 0) await reads[0]
    return keys.map((key) => found.get(key) ?? miss)
  }

  const change = <Result>(key: string, operation: Operation<Result>): Promise<Result> =>
    drops.has(key)
      ? drops.replace(key, () => call('write', operation, key))
      : call('write', operation, key)

  return {
    open: async (canBypass) => (canBypass && store) || open(canBypass),
    execute: (operation, key) => call('write', operation, key),
    read(key, claim) {
      if (claim) return claimKey(key, claim)
      const answer = call('read', (target) => target.read(name, key), key)
      return drops.has(key) ? answer.then(() => miss) : answer
    },
    readAll,
    changes: (space, after) =>
      call('claim', async (target) => target.changes?.(space, after), '', space),
    put: (key, text, retainMs) => change(key, (target) => target.put(name, key, text, retainMs)),
    take: (key) =>
      change(key, async (target) => {
        let old = target.capabilities.reportsDrops ? miss : await target.read(name, key)
        await target.drop(name, [key], (_, answer) => {
          old = answer
        })
        return old
      }),
    dropLater: drops.add,
    drain: drops.drain,
    servers() {
      const named = store?.servers?.() ?? []
      const servers = named.length > 0 ? named : [defaultServer]
      return servers.map((server) => ({ server, state: health.stateOf(server) }))
    },
  }
}

/** A `catch` handler for calls that the cache can do without. */
export function rethrowInvalid(error: unknown): undefined {
  if (outcomeOf(error) === 'invalid') throw error
  return undefined
}
