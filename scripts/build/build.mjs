/**
 * Builds the complete package in `dist`, and the shop in `build`.
 *
 *   --if-stale             only what tests need, and only if a source is newer than the last build
 *   --if-stale --chunks    also joins the modules into chunks, on which a process starts in half the time
 *   --if-stale --complete  also what only the packed package needs: see `package/assemble.mjs`
 */
import { execFileSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { writeLabPage } from './lab-page.mjs'
import {
  chunkName,
  entryFiles,
  programs,
  replaceFolder,
  scenarioRegistry,
} from './package/layout.mjs'
import { sourceRoots, transpile } from './transpile.mjs'

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))))
const dist = join(root, 'dist')
const stamp = join(dist, '.built')

function newest(folder) {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce(
      (latest, entry) => Math.max(latest, statSync(join(entry.parentPath, entry.name)).mtimeMs),
      0,
    )
}

function stale() {
  if (!existsSync(stamp)) return true
  const inputs = ['package.json', 'tsdown.config.ts'].map(
    (file) => statSync(join(root, file)).mtimeMs,
  )
  const folders = [...Object.keys(sourceRoots), 'examples']
    .map((name) => join(root, name))
    .filter((path) => existsSync(path))
  return Math.max(...inputs, ...folders.map(newest)) > statSync(stamp).mtimeMs
}

/** A release holds nothing of sources that are gone. Last, so that whoever uses the build meanwhile finds it. */
function prune(folder, builtAtMs) {
  if (!existsSync(folder)) return
  for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    if (entry.isFile() && statSync(path).mtimeMs < builtAtMs) rmSync(path)
  }
}

const forward = (extension) => (path) => [
  chunkName(path) + extension,
  `export * from "../${path}";\n`,
]
const forwardedTypes = entryFiles.map(forward('.d.ts'))

/** In a quick build, each entry point of `dist/esm` only re-exports the single modules. */
function forwardEntries() {
  replaceFolder(join(dist, 'esm'), [...entryFiles.map(forward('.js')), ...forwardedTypes])
  // The CommonJS loader runs chunks only.
  rmSync(join(dist, 'cjs'), { recursive: true, force: true })
}

const overwritten = [...programs, scenarioRegistry]
const always = !process.argv.includes('--if-stale')
if (always || stale()) {
  const startedAtMs = Date.now() - 1_000
  transpile(root, { changedOnly: !always, overwritten })
  forwardEntries()
  const tsdown = join(root, 'node_modules', 'tsdown', 'dist', 'run.mjs')
  execFileSync(process.execPath, [tsdown, '--no-clean', '--log-level=warn'], {
    cwd: root,
    stdio: ['ignore', 2, 2],
  })
  writeLabPage()
  mkdirSync(dirname(stamp), { recursive: true })
  writeFileSync(stamp, '')
  if (always) for (const name of ['dist', 'build']) prune(join(root, name), startedAtMs)
}

const built = readFileSync(stamp, 'utf8')
if ((always || process.argv.includes('--complete')) && built !== 'complete') {
  // `--chunks` or an interrupted run may have replaced the programs already.
  transpile(root, { changedOnly: true, overwritten })
  await (await import('./package/assemble.mjs')).assemblePackage(dist)
  writeFileSync(stamp, 'complete')
} else if (process.argv.includes('--chunks') && built === '') {
  transpile(root, { changedOnly: true, overwritten })
  const { buildChunks, writeChunks } = await import('./package/chunks.mjs')
  writeChunks(dist, [...(await buildChunks(dist)), ...forwardedTypes])
  writeFileSync(stamp, 'chunks')
}
