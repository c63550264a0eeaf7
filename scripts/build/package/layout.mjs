/**
 * The entry points of the package, and how the build steps name and write its files. "Builds" in
 * `docs/internals/architecture.md` describes the folders.
 */
import { mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { isAbsolute, join } from 'node:path'
import { root } from '../../sources.mjs'

/** The name below `dist/esm` and `dist/cjs`, without its extension, for a module below `dist`. */
export const chunkName = (path) => path.replace(/^api\/|\.js$/g, '').replaceAll('/', '-')

const apiNames = readdirSync(join(root, 'src/api'), { recursive: true })
  .filter((path) => path.endsWith('.ts'))
  .map((path) => path.replaceAll('\\', '/').slice(0, -'.ts'.length))
  .sort()

/** `holdfast/jobs` is `src/api/jobs.ts`. `subpath` is the key in `exports`, and `file` the module below `dist`. */
export const entries = [
  { subpath: '.', file: 'index.js' },
  ...apiNames.map((name) => ({ subpath: `./${name}`, file: `api/${name}.js` })),
]

export const entryFiles = entries.map(({ file }) => file)

/**
 * Programs that are started by their path. The complete build replaces each with a re-export of its chunk, because the
 * package lacks the single modules that they import.
 */
export const programs = [
  'tools/cli/main.js',
  'tools/cli/simulate/seed-worker.js',
  'tools/cli/spark-task/main.js',
  'drivers/sqlite/backup/reader-main.js',
  'core/runtime/nodejs/processes/watchdog-main.js',
  'core/runtime/nodejs/threads/handler-program.js',
  'core/runtime/nodejs/threads/thread-program.js',
]

/** Not shipped, but it must use the same copy of the library as the command that loads it. */
export const scenarioRegistry = 'testing/scenarios/registry.js'

export const isExternal = (id) => !/^[.\0]/.test(id) && !isAbsolute(id)

/** Replaces the file in one step, because tests may be running on the build. */
export function replaceFile(path, text) {
  writeFileSync(`${path}.new`, text, { mode: text.startsWith('#!') ? 0o755 : 0o644 })
  renameSync(`${path}.new`, path)
}

/** @param files pairs of a name and a text. */
export function replaceFolder(folder, files) {
  const texts = new Map(files)
  mkdirSync(folder, { recursive: true })
  for (const [name, text] of texts) replaceFile(join(folder, name), text)
  for (const name of readdirSync(folder)) {
    if (!texts.has(name)) rmSync(join(folder, name), { recursive: true, force: true })
  }
}

/** Small packages, and those of rare features. The part that is used is copied into the feature's chunk, so users do not install them. */
export const bundledPackages = [
  '@bufbuild/protobuf/wire',
  '@exodus/bytes',
  '@nats-io/jetstream',
  '@orama/stemmers',
  'fzstd',
  'hysnappy',
  'ipaddr.js',
  'porter2',
  'pprof-format',
  'standardwebhooks',
]

export const isBundled = (id) => bundledPackages.some((name) => `${id}/`.startsWith(`${name}/`))
