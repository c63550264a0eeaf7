/**
 * Writes `exports` into package.json from the entry points of the house; with `--check` only says whether
 * they are up to date and built.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { entryPoints } from './house.mjs'
import { root } from './sources.mjs'

const target = (folder) => {
  const file = `./dist/${join(folder, 'index')}`
  return { types: `${file}.d.ts`, default: `${file}.js` }
}
const exports = Object.fromEntries([
  ...entryPoints.map((folder) => [
    folder === '' ? '.' : `./${folder.replace(/^(adapters|compat\/paths)\//, '')}`,
    target(folder),
  ]),
  ['./package.json', './package.json'],
])

const path = join(root, 'package.json')
const text = readFileSync(path, 'utf8')
const updated = `${JSON.stringify({ ...JSON.parse(text), exports }, null, 2)}\n`
if (process.argv.includes('--check')) {
  const missing = Object.values(exports)
    .flatMap((entry) => (typeof entry === 'string' ? [entry] : Object.values(entry)))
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
