/**
 * Builds the code of `dist/esm`: the modules of `dist` joined into few files, because Node spends far longer on finding
 * and linking a module than on its code. No name is shortened, and a comment names each module.
 */
import { dirname, isAbsolute, join, posix, relative, sep } from 'node:path'
import { build } from 'rolldown'
import { Visitor } from 'rolldown/utils'
import { read } from '../../sources.mjs'
import { requireNode } from '../install-dependencies.mjs'
import { licences } from '../licences.mjs'
import { deferredFeatures, deferredPrefix } from './defer-chunks.mjs'
import {
  chunkName,
  entryFiles,
  isBundled,
  isExternal,
  programs,
  replaceFile,
  replaceFolder,
  scenarioRegistry,
} from './layout.mjs'

/** It shares nothing with other code of its thread, so it becomes one file; see `start-worker.ts`. */
const sqliteProgram = 'core/runtime/nodejs/sqlite/thread/sqlite-worker.js'

/** Modules that the same ones of these entry points import share a chunk. Rolldown splits the rest. */
const commonEntries = {
  compute: 'api/compute.js',
  coordination: 'api/coordination.js',
  data: 'api/data.js',
  jobs: 'api/jobs.js',
  messaging: 'api/messaging.js',
  services: 'api/services.js',
  transactions: 'api/transactions.js',
  postgres: 'api/drivers/postgres.js',
  redis: 'api/drivers/redis.js',
  sqlite: 'api/drivers/sqlite.js',
  stores: 'drivers/sqlite/file-stores.js',
  thread: 'core/runtime/nodejs/sqlite/sql-engine.js',
}
/** What `holdfast/jobs` loads lazily. Unlisted, each would load the whole chunk of every feature whose helpers it uses. */
const lazyEntriesOfJobs = {
  outbox: 'features/jobs/core/outbox/sender.js',
  schedules: 'features/jobs/schedules/runner.js',
  workflows: 'features/jobs/workflow/worker/runner.js',
}
/**
 * These entry points use a few modules of the common ones. Those modules get chunks of their own, so that a checksum or a
 * constant does not load a whole feature.
 */
const borrowers = entryFiles.filter((path) =>
  /^api.(express|fastify|hono|cli|drivers.(cluster|etcd|mariadb|mysql|nats|opensearch|zookeeper)|observability|primitives|protocol-hosts|resilience|runtime)\b/.test(
    path,
  ),
)
/** A module that so many entry points import joins the main one's chunk, or `common` if jobs on Postgres do not need it. */
const coreUsersMin = 4
/** These are too small for chunks of their own. */
const smallHelpers =
  /^core.(errors|runtime.lifecycle)\b|^core.(ports.(transaction|data.(entry-store|server-findings))|values.canonical-json|sql.join.(commit-wakes|run-alone)|runtime.(sqlite.synchronous-work|text.statement-checks))\.js$/

function groupName(path, allUsers, isBorrowed) {
  const isDeferred = (entry) => deferredFeatures.includes(entry)
  if (allUsers.every(isDeferred) && !smallHelpers.test(path)) {
    return deferredPrefix + allUsers.join('-') + (isBorrowed ? '-shared' : '')
  }
  const users = [...new Set(allUsers.map((entry) => (isDeferred(entry) ? 'data' : entry)))].sort()
  const entries = users.filter((entry) => !(users.includes('jobs') && entry in lazyEntriesOfJobs))
  if (entries.includes('core') || smallHelpers.test(path)) return 'core'
  if (entries.length < coreUsersMin) return entries.join('-') + (isBorrowed ? '-shared' : '')
  return entries.includes('jobs') || entries.includes('postgres') ? 'core' : 'common'
}

/** The package leaves out the scenarios, by this prefix. */
export const scenarioPrefix = 'testing-scenarios-'
const isScenario = (id) => /[/\\]testing[/\\]scenarios[/\\]/.test(id)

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
  const lazy = new Map()
  function reachesDynamicImport(id, graph) {
    if (!lazy.has(id)) {
      lazy.set(id, false)
      const { importedIds = [], dynamicallyImportedIds = [] } = graph.getModuleInfo(id) ?? {}
      lazy.set(
        id,
        dynamicallyImportedIds.some((one) => !one.startsWith('node:')) ||
          importedIds.some((one) => reachesDynamicImport(one, graph)),
      )
    }
    return lazy.get(id)
  }
  return (id, graph) => {
    if (users === undefined) {
      users = new Map()
      const roots = { core: 'index.js', ...commonEntries, ...lazyEntriesOfJobs }
      for (const [entry, path] of Object.entries(roots)) {
        if (entry !== 'data') reach(entry, join(dist, path), graph)
      }
      const data = join(dist, commonEntries.data)
      for (const module of graph.getModuleInfo(data).importedIds) {
        const feature = relative(join(dist, 'features'), module).split(sep)[0]
        reach(deferredFeatures.includes(feature) ? feature : 'data', module, graph)
      }
      for (const path of borrowers) reach('borrower', join(dist, path), graph)
    }
    const entries = [...(users.get(id) ?? [])].filter((entry) => entry !== 'borrower')
    if (entries.length === 0) return null
    const name = groupName(relative(dist, id), entries, users.get(id).has('borrower'))
    // webpack follows each `import()` of a file that it uses, also in dead code, so these modules stay apart.
    return reachesDynamicImport(id, graph) ? `${name}-dynamic` : name
  }
}

/** CommonJS sources stay as they are, because their `require` calls are meant for the user's bundler. */
function keptCommonJs(dist) {
  return {
    name: 'kept-commonjs',
    resolveId(id, importer) {
      if (!id.endsWith('.cjs') || !importer.startsWith(dist)) return null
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

/** @returns pairs of a name and a text. */
export async function buildChunks(dist) {
  const options = {
    cwd: dirname(dist),
    platform: 'node',
    // What a bundled package imports is bundled too.
    external: (id, importer) =>
      importer?.startsWith(dist) === true && isExternal(id) && !isBundled(id),
    makeAbsoluteExternalsRelative: false,
    plugins: [ownUrls(dist), keptCommonJs(dist)],
    checks: { bundlerTimings: false, ineffectiveDynamicImport: false },
    write: false,
  }
  const library = await build({
    ...options,
    input: Object.fromEntries(
      [...entryFiles, ...programs, scenarioRegistry].map((path) => [
        chunkName(path),
        join(dist, path),
      ]),
    ),
    plugins: [...options.plugins, licences()],
    preserveEntrySignatures: 'allow-extension',
    output: {
      chunkFileNames: ({ moduleIds }) =>
        `${moduleIds.some(isScenario) ? scenarioPrefix : ''}[name]-[hash].js`,
      comments: { legal: true, annotation: true, jsdoc: false },
      minifyInternalExports: false,
      // An error's `name` is that of its class.
      keepNames: true,
      codeSplitting: { groups: [{ name: grouping(dist) }], includeDependenciesRecursively: false },
    },
  })
  const chunks = library.output.filter(({ type }) => type === 'chunk')
  const assets = library.output.filter(({ type }) => type === 'asset')
  requireNoCycle(chunks)
  const worker = await build({
    ...options,
    input: join(dist, sqliteProgram),
    output: { format: 'cjs', strict: true, entryFileNames: '[name].cjs', comments: false },
  })
  return [
    ...[...chunks, ...worker.output].map(({ fileName, code }) => [fileName, code]),
    ...assets.map(({ fileName, source }) => [fileName, source]),
  ]
}

/** An older Node would fail to link a static import before the check could run. */
const commandText = (target) => `#!/usr/bin/env node
${requireNode}
requireNode(${JSON.stringify(JSON.parse(read('package.json')).engines.node)});
await import("${target}");
`

/** Replaces `dist/esm` with `files`, and each program with a re-export of its chunk. */
export function writeChunks(dist, files) {
  replaceFolder(join(dist, 'esm'), [
    // esbuild and webpack read `sideEffects` from the nearest `package.json`.
    ['package.json', '{ "type": "module", "sideEffects": false }\n'],
    ...files,
  ])
  for (const path of [...programs, scenarioRegistry]) {
    const target = posix.relative(posix.dirname(`/${path}`), `/esm/${chunkName(path)}.js`)
    const text = path === 'tools/cli/main.js' ? commandText(target) : `export * from "${target}";\n`
    replaceFile(join(dist, path), text)
  }
}
