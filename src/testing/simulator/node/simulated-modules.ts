/**
 * Gives each incarnation of a patched process its own `require` cache, so that module-level state is lost on a restart, as in
 * a real process.
 *
 * This applies to CommonJS only. ES modules, and modules loaded before the simulation started, are shared by all incarnations.
 */
import module from 'node:module'
import type { Runtime } from '../../../core/runtime/runtime.ts'

type Cache = Record<string, unknown>

/** `_cache` is not documented, but it is what `require.cache` shows, and tests rely on it everywhere. */
export function patchModuleCache(current: () => Runtime | undefined): void {
  const loader = module as unknown as { _cache: Cache }
  let shared = loader._cache
  const caches = new WeakMap<Runtime, Cache>()
  Object.defineProperty(loader, '_cache', {
    configurable: true,
    enumerable: true,
    get() {
      const runtime = current()
      if (runtime === undefined) return shared
      let cache = caches.get(runtime)
      if (cache === undefined) {
        cache = Object.create(null) as Cache
        caches.set(runtime, cache)
      }
      return cache
    },
    set(cache: Cache) {
      shared = cache
    },
  })
}
