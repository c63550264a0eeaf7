/**
 * Node's cache of compiled modules, which makes a restart cheaper. `NODE_DISABLE_COMPILE_CACHE=1` turns it off, and Deno has none.
 */
import nodeModule from 'node:module'

/** The variable that turns the cache on in a child before it loads its first module. */
export function compileCacheEnvironment(): Readonly<Record<string, string>> {
  const directory = nodeModule.enableCompileCache?.().directory
  return directory === undefined ? {} : { NODE_COMPILE_CACHE: directory }
}

/** Node writes the cache when a process exits, which a killed one never does. */
export function flushCompileCache(): void {
  nodeModule.flushCompileCache?.()
}
