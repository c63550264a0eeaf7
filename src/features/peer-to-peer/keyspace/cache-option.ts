/**
 * The options `copies` and `members` of a cache: checks them, and loads their store when it is first opened.
 */
import { requireOneOf } from '../../../core/options/arguments.ts'
import type { CacheStore } from '../../../core/ports/data/cache-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { type ReplicaPlacement, validatePlacement } from './placement.ts'

const loadStore = lazyModule(() => import('./replicated-cache.ts'))

/** Returns a function that opens the store, or `undefined` if the cache has neither option. */
export function replicatedStoreOpener(
  node: HoldfastNode,
  settings: Partial<ReplicaPlacement> & { readonly name: string; readonly coherence?: string },
  timeoutMs: number,
): (() => Promise<CacheStore>) | undefined {
  const { name, members, copies, coherence = 'invalidate' } = settings
  if (members === undefined && copies === undefined) return undefined
  const placement = validatePlacement(`the cache "${name}"`, settings)
  requireOneOf(`with copies, coherence of the cache "${name}"`, coherence, ['invalidate'])
  return async () =>
    (await loadStore()).openReplicatedCache(node, name, { ...placement, timeoutMs })
}
