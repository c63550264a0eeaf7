/**
 * Lazy loading that works in the simulator. An `import()` takes real time, which a simulation cannot wait for, so the
 * simulator loads these modules before its first event.
 */
import { processWide } from './modules/process-wide.ts'

const loaders = processWide('lazy-module.declared', () => new Set<() => Promise<unknown>>())

/** At the top of a file: `const hostCode = lazyModule(() => import('./host.ts'))`. */
export function lazyModule<Module>(load: () => Promise<Module>): () => Promise<Module> {
  let loaded: Module | undefined
  async function get(): Promise<Module> {
    loaded ??= await load()
    return loaded
  }
  loaders.add(get)
  return get
}

/** Also loads those that the loaded modules declare. */
export async function loadLazyModules(): Promise<void> {
  for (const get of loaders) await get()
}
