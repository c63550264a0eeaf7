/**
 * A Vite plugin that gives tests the modules of `dist` in place of those of `src`. Node then loads them itself, which is
 * much cheaper than Vitest's module runner.
 */
import { existsSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Plugin } from 'vitest/config'

const root = fileURLToPath(new URL('../..', import.meta.url))

/** `vi.doMock` reaches only modules that Vitest loads. */
const mocked = /^core.protocols.hosts.wal/

/** The Spark client imports these too, and compares their exports with what the test passes. */
const importedByBuild = /sql-engines\/(functions|sums)\.mjs$/

/** The release gate selects suites by their engines, with this wrapper of the test kit. */
const engineSuites = join(root, 'scripts/long-tests/plan/engine-suites.mjs')
const isInGate = (): boolean => process.env.HOLDFAST_OMITTED_ENGINES !== undefined
const isWrapped = (path: string): boolean =>
  isInGate() && /^(api.testing.engines|testing.engines.engine-suite)\.ts$/.test(path)

export function builtModules(): Plugin {
  return {
    name: 'built-modules',
    enforce: 'pre',
    // Watch mode must see each edit, and builds only once.
    apply: () => process.argv.includes('run'),
    config: () => ({ test: { server: { deps: { external: [/\/dist\//, importedByBuild] } } } }),
    // Vitest's cache on disk keeps the resolved imports of each module.
    configureVitest: ({ defineCacheKeyGenerator }) =>
      defineCacheKeyGenerator(() => `in gate: ${isInGate()}`),
    resolveId(specifier, importer) {
      if (importer === undefined || !specifier.endsWith('.ts')) return undefined
      const path = relative(join(root, 'src'), resolve(dirname(importer), specifier))
      if (path.startsWith('..') || mocked.test(path)) return undefined
      if (isWrapped(path) && importer !== engineSuites) return engineSuites
      const built = join(root, 'dist', path.replace(/ts$/, 'js'))
      // Pages are built only as bundles.
      return existsSync(built) ? built : undefined
    },
  }
}
