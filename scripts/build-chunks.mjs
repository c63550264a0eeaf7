/**
 * Builds `dist/esm`, which Node loads: the modules of `dist` joined into few files, because Node spends far longer on
 * finding and linking a module than on its code. Bundlers get the single modules, which they can drop one by one; see
 * `generate-exports.mjs`.
 */
import { mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, isAbsolute, join, posix, relative } from 'node:path'
import { build } from 'rolldown'
import { Visitor } from 'rolldown/utils'
import { entryPoints } from './house.mjs'

/**
 * Files that are loaded by their path and share a thread with code that imports the package. `buildChunks` redirects
 * them to the chunks, so that the thread has one copy of the library.
 */
export const redirected = [
  'cli/main.js',
  'cli/simulate/seed-worker.js',
  'cli/spark-task/main.js',
  'runtime/nodejs/threads/handler-program.js',
  'runtime/nodejs/threads/thread-program.js',
  'testing/scenarios/registry.js',
]
/** It shares nothing with other code of its thread, so it becomes one file; see `start-worker.ts`. */
const sqliteProgram = 'runtime/nodejs/sqlite/thread/sqlite-worker.js'

/** Modules that the same ones of these entry points import share a chunk. Rolldown splits the rest. */
const commonEntries = {
  compute: 'compute/index.js',
  coordination: 'coordination/index.js',
  data: 'data/index.js',
  jobs: 'jobs/index.js',
  messaging: 'messaging/index.js',
  services: 'services/index.js',
  transactions: 'transactions/index.js',
  postgres: 'drivers/postgres/index.js',
  redis: 'drivers/redis/index.js',
  sqlite: 'drivers/sqlite/index.js',
  stores: 'drivers/sqlite/file-stores.js',
  thread: 'runtime/nodejs/sqlite/sql-engine.js',
}
/** A module that so many of them import joins the chunk of the main entry point. */
const coreUsersMin = 4

/** For each import of a `.js` file, Node 24 parses the `exports` of the nearest `package.json`, and the root's are long. */
const scopeManifest = '{ "type": "module", "sideEffects": false }\n'

const entryFiles = entryPoints.map((folder) => posix.join(folder, 'index.js'))

/** The name below `dist/esm`, without its ending, for an entry point or program below `dist`. */
export const chunkName = (path) => path.replace(/(\/index)?\.js$/, '').replaceAll('/', '-')

const isScenario = (id) => /[/\\]testing[/\\]scenarios[/\\]/.test(id)
const isExternal = (id) => !/^[.\0]/.test(id) && !isAbsolute(id)

/** Replaces the file in one step, because tests may be running on the build. */
function replaceFile(path, text) {
  writeFileSync(`${path}.new`, text, { mode: text.startsWith('#!') ? 0o755 : 0o644 })
  renameSync(`${path}.new`, path)
}

function replaceFolder(folder, files) {
  mkdirSync(folder, { recursive: true })
  for (const [name, text] of files) replaceFile(join(folder, name), text)
  for (const name of readdirSync(folder)) {
    if (!files.has(name)) rmSync(join(folder, name), { force: true })
  }
}

/** `import.meta.url` stays that of the single module, so every build finds the same programs and pages. */
function ownUrls(dist) {
  return {
    name: 'own-urls',
    transform(code, id) {
      if (!id.startsWith(dist) || !code.includes('import.meta.url')) return null
      const path = JSON.stringify(`/dist/${relative(dist, id).replaceAll('\\', '/')}`)
      const ends = []
      new Visitor({
        MemberExpression({ object, property, end }) {
          if (object.type === 'MetaProperty' && property.name === 'url') ends.unshift(end)
        },
      }).visit(this.parse(code))
      const put = `?.replace(${/\/dist\/esm\/[^/]+$/}, ${path})`
      return ends.reduce((text, end) => text.slice(0, end) + put + text.slice(end), code)
    },
  }
}

/**
 * Names the chunk of a module. A module's imports have at least its own users, so chunks import each other in no
 * cycle, and every module runs after its imports.
 */
function grouping(dist) {
  let users
  function reach(entry, id, graph) {
    const known = users.get(id) ?? new Set()
    if (!isAbsolute(id) || known.has(entry)) return
    users.set(id, known.add(entry))
    for (const imported of graph.getModuleInfo(id)?.importedIds ?? []) reach(entry, imported, graph)
  }
  return (id, graph) => {
    if (users === undefined) {
      users = new Map()
      for (const [entry, path] of Object.entries({ core: 'index.js', ...commonEntries })) {
        reach(entry, join(dist, path), graph)
      }
    }
    const entries = [...(users.get(id) ?? [])]
    if (entries.length === 0) return null
    if (entries.includes('core') || entries.length >= coreUsersMin) return 'core'
    return entries.join('-')
  }
}

/** CommonJS sources stay as they are, because their `require` calls are meant for the user's bundler. */
function keptCommonJs(dist) {
  return {
    name: 'kept-commonjs',
    resolveId(id, importer) {
      if (!id.endsWith('.cjs')) return null
      const path = relative(dist, join(dirname(importer), id)).replaceAll('\\', '/')
      return { id: `../${path}`, external: true }
    },
  }
}

/** In a cycle, a module could run before one that it imports. */
function requireNoCycle(chunks) {
  const left = new Map(chunks.map(({ fileName, imports }) => [fileName, imports]))
  while (left.size > 0) {
    const ready = [...left].filter(([, imports]) => !imports.some((name) => left.has(name)))
    if (ready.length === 0) throw new Error(`an import cycle among the chunks ${[...left.keys()]}`)
    for (const [name] of ready) left.delete(name)
  }
}

export async function buildChunks(dist) {
  const options = {
    platform: 'node',
    external: isExternal,
    makeAbsoluteExternalsRelative: false,
    plugins: [ownUrls(dist), keptCommonJs(dist)],
    checks: { pluginTimings: false, ineffectiveDynamicImport: false },
    write: false,
  }
  const library = await build({
    ...options,
    input: Object.fromEntries(
      [...entryFiles, ...redirected].map((path) => [chunkName(path), join(dist, path)]),
    ),
    preserveEntrySignatures: 'allow-extension',
    output: {
      // The package leaves out the scenarios, by this prefix.
      chunkFileNames: ({ moduleIds }) =>
        `${moduleIds.some(isScenario) ? 'testing-scenarios-' : ''}[name]-[hash].js`,
      comments: { legal: true, annotation: true, jsdoc: false },
      minifyInternalExports: false,
      // An error's `name` is that of its class.
      keepNames: true,
      codeSplitting: { groups: [{ name: grouping(dist) }], includeDependenciesRecursively: false },
    },
  })
  requireNoCycle(library.output)
  const worker = await build({
    ...options,
    input: join(dist, sqliteProgram),
    output: { format: 'cjs', strict: true, entryFileNames: '[name].cjs', comments: false },
  })
  const files = [...library.output, ...worker.output].map(({ fileName, code }) => [fileName, code])
  replaceFolder(join(dist, 'esm'), new Map([...files, ['package.json', scopeManifest]]))
  for (const path of redirected) {
    const target = posix.relative(posix.dirname(`/${path}`), `/esm/${chunkName(path)}.js`)
    const shebang = path === 'cli/main.js' ? '#!/usr/bin/env node\n' : ''
    replaceFile(join(dist, path), `${shebang}export * from "${target}";\n`)
  }
}

/** For a quick build: each entry point of `dist/esm` only re-exports the single modules. */
export function forwardEntries(dist) {
  const files = entryFiles.map((path) => [`${chunkName(path)}.js`, `export * from "../${path}";\n`])
  replaceFolder(join(dist, 'esm'), new Map(files))
}
