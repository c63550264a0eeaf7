/**
 * Writes `exports`, `typesVersions` and `sideEffects` into package.json from the entry points in `src/api`; with `--check` only says whether
 * they are up to date and built.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { root } from '../sources.mjs'
import { chunkName, entries } from './package/layout.mjs'

/**
 * Whatever can load an ES module through `require` gets one, so that a process has a single copy: Node (`module-sync`),
 * bundlers (`module`), Bun and Deno. `dist/cjs` is for Jest.
 */
function target({ file }) {
  const [esm, cjs] = ['esm', 'cjs'].map((folder) => `./dist/${folder}/${chunkName(file)}`)
  return {
    require: {
      types: `${cjs}.d.ts`,
      ...Object.fromEntries(
        ['module', 'bun', 'module-sync', 'deno'].map((name) => [name, `${esm}.js`]),
      ),
      default: `${cjs}.js`,
    },
    default: { types: `${esm}.d.ts`, default: `${esm}.js` },
  }
}
const exports = Object.fromEntries([
  ...entries.map((entry) => [entry.subpath, target(entry)]),
  ['./package.json', './package.json'],
])

/** TypeScript's `moduleResolution: node` does not read `exports`. */
const typesVersions = {
  '*': Object.fromEntries(
    Object.entries(exports)
      .filter(([name, entry]) => name !== '.' && entry.require !== undefined)
      .map(([name, entry]) => [name.slice(2), [entry.require.types]]),
  ),
}

/**
 * No module has side effects. But in a one-file bundle, rolldown 1.0.0-rc.17 drops an entry point that only re-exports, and with it
 * the initialization of its chunks. It reads this manifest, while esbuild and webpack read that of `dist/esm`.
 */
const sideEffects = entries.map(({ file }) => `./dist/esm/${chunkName(file)}.js`)

const filesOf = (entry) =>
  typeof entry === 'string' ? [entry] : Object.values(entry).flatMap(filesOf)

const path = join(root, 'package.json')
const text = readFileSync(path, 'utf8')
const updated = `${JSON.stringify({ ...JSON.parse(text), exports, typesVersions, sideEffects }, null, 2)}\n`
if (process.argv.includes('--check')) {
  // `build.mjs --if-stale` leaves the CommonJS build out.
  const stamp = join(root, 'dist/.built')
  const isComplete = existsSync(stamp) && readFileSync(stamp, 'utf8') === 'complete'
  const missing = [...new Set(filesOf(exports))]
    .filter((file) => isComplete || !file.startsWith('./dist/cjs/'))
    .filter((file) => !existsSync(join(dirname(path), file)))
  for (const file of missing) console.error(`${file} is exported but not built`)
  if (updated !== text)
    console.error('package.json: exports are not up to date; run npm run exports')
  const good = updated === text && missing.length === 0
  console.log(`exports: ${good ? 'ok' : 'not up to date'}`)
  process.exitCode = good ? 0 : 1
} else if (updated !== text) {
  writeFileSync(path, updated)
}
