/**
 * A storage adapter for Keyv 5 and 6. Keyv 6 converts its absolute expiry times to TTLs for adapters of this form.
 */

import { outcomeOf } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { store } from '../../features/stores/store/store.ts'
import { createCacheCalls } from './cache-calls.ts'
import { createKeyvNamespace } from './keyv-namespace.ts'
import { roundTtl } from './ttl.ts'

/** The part of Keyv's adapter interface whose types Keyv 5 and 6 agree on. */
export interface KeyvStore {
  /** Keyv sets it. */
  namespace?: string | undefined
  readonly opts: object
  /** Returns the value, or `undefined` if the key has none. */
  get<Value>(key: string): Promise<Value | undefined>
  /** Stores the value, which expires after `ttlMs` if that is given. */
  set(key: string, value: unknown, ttlMs?: number): Promise<boolean>
  /** Whether the key has a value. */
  has(key: string): Promise<boolean>
  /** Removes the key, and returns whether it existed. */
  delete(key: string): Promise<boolean>
  /** Deletes the keys of this namespace. */
  clear(): Promise<void>
  /** The store emits no events: a call that fails rejects. */
  on(event: string, listener: unknown): KeyvStore
}

interface KeyvEntry {
  readonly key: string
  readonly value: unknown
  readonly ttl?: number
}

/**
 * Creates a store for Keyv, and so for cache-manager and NestJS's cache. Its entries are durable, and are never evicted
 * before their TTL ends.
 *
 * Call it once for each Keyv instance, because Keyv writes its namespace into the store. A second instance with another
 * namespace throws `configuration`.
 *
 * @param name that of the underlying `store`.
 * @example
 * import { Keyv } from 'keyv'
 *
 * const keyv = new Keyv({ store: keyvStore(node, 'pages') })
 * await keyv.set('/about', 'About us', 60_000)
 */
export function keyvStore(node: HoldfastNode, name: string): KeyvStore {
  const entries = store<unknown>(node, name)
  const calls = createCacheCalls(node, name)
  const namespace = createKeyvNamespace(name)
  /** The length keeps the namespace `a` apart from `a:b`. */
  const prefix = (): string => `${adapter.namespace?.length ?? 0}:${adapter.namespace ?? ''}:`
  const get = <Value>(key: string): Promise<Value | undefined> =>
    calls.read(() => entries.get(prefix() + key)) as Promise<Value | undefined>
  const has = async (key: string): Promise<boolean> => (await get(key)) !== undefined
  const remove = (key: string): Promise<boolean> =>
    calls.write(() => entries.delete(prefix() + key))

  async function set(key: string, value: unknown, ttlMs = 0): Promise<boolean> {
    if (ttlMs < 0) await remove(key)
    else await put(key, value, ttlMs)
    return true
  }

  /** Callers of a cache ignore a refusal, so the old value must go. */
  async function put(key: string, value: unknown, ttlMs: number): Promise<void> {
    const options = ttlMs ? { ttlMs: roundTtl(ttlMs) } : {}
    try {
      await calls.write(() => entries.set(prefix() + key, value, options))
    } catch (error) {
      if (outcomeOf(error) === 'invalid') await remove(key).catch(() => {}) // it is reported
      throw error
    }
  }

  const bulkMethods = {
    getMany: (keys: readonly string[]) => Promise.all(keys.map(get)),
    hasMany: (keys: readonly string[]) => Promise.all(keys.map(has)),
    setMany: (items: readonly KeyvEntry[]) =>
      Promise.all(items.map(({ key, value, ttl }) => set(key, value, ttl))),
    async deleteMany(keys: readonly string[]): Promise<boolean | boolean[]> {
      const results = await Promise.all(keys.map(remove))
      return isKeyv5 ? results.every(Boolean) : results
    },
    async *iterator(): AsyncGenerator<[string, unknown]> {
      const start = prefix()
      for await (const { key, value } of entries.list({ prefix: start }))
        yield [key.slice(start.length), value]
    },
  }
  /** Keyv 5 expects one result of `deleteMany`, and Keyv 6 one for each key. Only Keyv 5 reads `opts.dialect`. */
  let isKeyv5 = false
  const adapter: KeyvStore = {
    ...bulkMethods,
    get namespace() {
      return namespace.get()
    },
    set namespace(next) {
      namespace.set(next)
    },
    opts: {
      /** Keyv 5 offers `iterator` only for the dialects in its own list. */
      get dialect(): string {
        isKeyv5 = true
        return 'sqlite'
      },
    },
    get,
    set,
    has,
    delete: remove,
    clear: async () => void (await calls.report(entries.clear({ prefix: prefix() }))),
    on() {
      namespace.onListener(isKeyv5)
      return adapter
    },
  }
  return adapter
}
