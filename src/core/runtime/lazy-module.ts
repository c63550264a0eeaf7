/**
 * Lazy loading that works in the simulator. An `import()` takes real time, which a simulation cannot wait for, so the
 * simulator loads these modules before its first event, and a test node holds its time while one loads.
 */
import { errorMessage } from '../errors/describe-error.ts'
import { UnavailableError } from '../errors/errors.ts'
import { processWide } from './modules/process-wide.ts'

/** Weak, because a development server may load a new copy of the package at each save. */
const loaders = processWide(
  'lazy-module.declared',
  () => new Set<WeakRef<() => Promise<unknown>>>(),
)
/** Keeps the loaders of this copy for as long as the copy lives, even if their callers do not. */
const ownLoaders = new Set<() => Promise<unknown>>()
const imports = processWide('lazy-module.imports', () => ({ inFlight: 0 }))

/** At the top of a file: `const hostCode = lazyModule(() => import('./host.ts'))`. */
export function lazyModule<Module>(load: () => Promise<Module>): () => Promise<Module> {
  let loaded: Module | undefined
  async function get(): Promise<Module> {
    if (loaded !== undefined) return loaded
    imports.inFlight += 1
    try {
      loaded = await load()
      return loaded
    } catch (cause) {
      throw new UnavailableError(
        `a module of Holdfast could not be loaded: ${errorMessage(cause)}`,
        { cause },
      )
    } finally {
      imports.inFlight -= 1
    }
  }
  ownLoaders.add(get)
  loaders.add(new WeakRef(get))
  return get
}

/** Also loads those that the loaded modules declare. */
export async function loadLazyModules(): Promise<void> {
  for (const get of loaders) await get.deref()?.()
}

export const isLoadingLazyModule = (): boolean => imports.inFlight > 0
