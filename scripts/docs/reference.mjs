/**
 * Writes the reference of functions, options, methods and metrics, and the generated tables of the guides (see `reference/tables.mjs`).
 * It fails if something public has no description. With `--check` it writes nothing, and also fails if a page is stale. It needs no build.
 */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import process from 'node:process'
import { entries } from '../build/package/layout.mjs'
import { finish, read, root } from '../sources.mjs'
import { programOf, readApi, undescribed } from './reference/api.mjs'
import { readMetrics } from './reference/metrics.mjs'
import { homesOf, referencePages } from './reference/pages.mjs'
import { fillTables } from './reference/tables.mjs'

const current = entries.map(({ subpath, file }) => ({
  path: `holdfast${subpath.slice(1)}`,
  file: `src/${file.replace(/js$/, 'ts')}`,
}))
const program = programOf(current.map(({ file }) => join(root, file)))
const modules = readApi(program, root, current)
const homes = homesOf(modules)
const { sections, problems } = readMetrics(program)
const metrics = Object.values(sections).flat()
const pages = new Map(referencePages(modules, homes, sections))

for (const name of readdirSync(join(root, 'docs'), { recursive: true })) {
  const path = `docs/${name}`
  if (!name.endsWith('.md') || name.startsWith('node_modules') || pages.has(path)) continue
  const filled = fillTables(path, read(path), { homes, metrics })
  pages.set(path, filled.text)
  problems.push(...filled.problems)
}

for (const [path, text] of pages) {
  const file = join(root, path)
  if (existsSync(file) && read(path) === text) continue
  if (process.argv.includes('--check')) {
    problems.push(`${path} is stale: run "node scripts/docs/reference.mjs"`)
  } else {
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, text)
  }
}
finish('reference', [...undescribed(modules), ...problems])
