/**
 * CacheStore over a connection, for the SQLite stores behind a network. It has no change notifications, as memcached has
 * none: watchers poll.
 */

import type { CacheCapabilities, CacheStore } from '../../core/ports/data/cache-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Link } from '../../drivers/cluster/connection/client-connection.ts'
import type { LinkService } from '../../drivers/cluster/connection/server-connection.ts'
import { type CacheEngine, cacheStore } from '../../drivers/shared/cache/cache-store.ts'

const methods = [
  'readMany',
  'claim',
  'fill',
  'release',
  'put',
  'drop',
  'changes',
  'take',
  'clear',
  'trim',
  'sweep',
] as const

/** These names are transmitted, so recorded simulations depend on them. */
const wireName = (method: string): string => `cache.${method === 'readMany' ? 'look' : method}`

export function cacheService(
  engine: Required<Pick<CacheEngine, (typeof methods)[number]>>,
): LinkService {
  const calls = Object.fromEntries(methods.map((method) => [wireName(method), engine[method]]))
  return { calls, sources: {} }
}

export function remoteCache(
  runtime: Runtime,
  link: Link,
  capabilities: CacheCapabilities,
): CacheStore {
  const calls = methods.map((method) => [
    method,
    (...values: unknown[]) => link.call(wireName(method), ...values),
  ])
  // A value must fit into one message of the link.
  const limited = { ...capabilities, valueMaxBytes: 524_288 }
  return cacheStore({ ...Object.fromEntries(calls), capabilities: limited }, runtime)
}
