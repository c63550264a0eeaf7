/**
 * Makes a built copy of HEAD in which each mutant of a random sample can be switched on. Stryker generates and places the mutants.
 */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { transformSync } from 'rolldown/utils'
import { rewriteSqlImports } from '../../build/transpile.mjs'
import { root } from '../../sources.mjs'

/** Pinned, because another version may generate other mutants, and a seed would then draw another sample. */
const stryker = { name: '@stryker-mutator/instrumenter', version: '10.3.0' }

/** Replaces Stryker's switch, which activates only one mutant and records no coverage of child processes. */
const mutantSwitch = `import { appendFileSync } from 'node:fs'
const { HOLDFAST_MUTANTS = '', HOLDFAST_MUTANT_LOG } = process.env
globalThis.activeMutants ??= new Set(HOLDFAST_MUTANTS.split(','))
const reached = (globalThis.reachedMutants ??= new Set())
const append = appendFileSync
export function isMutantActive(id) {
  if (HOLDFAST_MUTANT_LOG && !reached.has(id)) append(HOLDFAST_MUTANT_LOG, 'mutant ' + id + '\\n')
  reached.add(id)
  return globalThis.activeMutants.has(id)
}`

const run = (cwd, file, ...parameters) =>
  execFileSync(file, parameters, { cwd, encoding: 'utf8' }).trim()

async function installStryker(folder) {
  run(
    root,
    'npm',
    'install',
    '--prefix',
    folder,
    '--ignore-scripts',
    `${stryker.name}@${stryker.version}`,
  )
  const entry = join(folder, 'node_modules', stryker.name, 'dist/src/index.js')
  const { Instrumenter } = await import(pathToFileURL(entry))
  const instrumenter = new Instrumenter({ debug() {}, info() {}, isDebugEnabled: () => false })
  return (files) =>
    instrumenter.instrument(files, { plugins: null, excludedMutations: [], ignorers: [] })
}

const keyOf = ({ fileName, location: { start, end }, replacement }) =>
  [fileName, start.line, start.column, end.line, end.column, replacement].join(':')

function draw(population, seed, size) {
  const rank = (key) => createHash('sha256').update(`${seed}:${key}`).digest('hex')
  return population
    .map((mutant) => ({ ...mutant, rank: rank(keyOf(mutant)) }))
    .sort((one, other) => (one.rank < other.rank ? -1 : 1))
    .slice(0, size)
}

function writeInstrumented(copy, { name, content }, ids) {
  const switched = content
    .replace(/stryMutAct_9fa48\("(\d+)"\)/g, (_, id) =>
      ids.has(id) ? `isMutantActive("${id}")` : 'false',
    )
    .replace(/stryCov_9fa48\("[^)]*\)/g, 'void 0')
  const text = `import { isMutantActive } from ${JSON.stringify(join(copy, 'mutant-switch.mjs'))}\n${switched}`
  writeFileSync(join(copy, name), text)
  // The build would reject the switches, because it derives declarations from initializers.
  const typescript = { onlyRemoveTypeImports: true, rewriteImportExtensions: 'rewrite' }
  const { code } = transformSync(name, text, { target: 'node26', tsconfig: false, typescript })
  writeFileSync(join(copy, name.replace(/^src(.*)ts$/, 'dist$1js')), rewriteSqlImports(code))
}

/** Lets `test-runner.mjs` end a simulation. */
function addEventLimit(copy) {
  const path = join(copy, 'src/testing/simulator/run.ts')
  const check = 'scheduler.eventCount() > options.eventsMax'
  const source = readFileSync(path, 'utf8')
  if (!source.includes(check)) throw new Error(`${path} no longer contains "${check}"`)
  writeFileSync(path, source.replace(check, `globalThis.isOverEventLimit?.() || ${check}`))
}

export async function instrumentSample(copy, folders, seed, size) {
  rmSync(copy, { recursive: true, force: true })
  mkdirSync(copy, { recursive: true })
  const commit = run(root, 'git', 'rev-parse', 'HEAD')
  run(root, 'git', 'clone', '--quiet', '--shared', '--no-checkout', '.', copy)
  run(copy, 'git', 'checkout', '--quiet', commit)
  symlinkSync(join(root, 'node_modules'), join(copy, 'node_modules'))
  addEventLimit(copy)
  run(copy, process.execPath, 'scripts/build/build.mjs', '--if-stale')

  const instrument = await installStryker(join(copy, '../stryker'))
  const sources = run(copy, 'git', 'ls-files', ...folders.map((folder) => `${folder}/*.ts`))
    .split('\n')
    .map((name) => ({ name, content: readFileSync(join(copy, name), 'utf8'), mutate: true }))
  const population = (await instrument(sources)).mutants
  const sample = draw(population, seed, size)
  const rangesIn = (name) =>
    sample.filter((one) => one.fileName === name).map((one) => one.location)
  const placed = await instrument(sources.map((file) => ({ ...file, mutate: rangesIn(file.name) })))
  // A range also contains mutants that were not drawn.
  const mutants = sample.map((one) => placed.mutants.find((other) => keyOf(other) === keyOf(one)))
  const ids = new Set(mutants.map(({ id }) => id))
  writeFileSync(join(copy, 'mutant-switch.mjs'), mutantSwitch)
  for (const file of placed.files) if (file.mutate.length > 0) writeInstrumented(copy, file, ids)
  return { commit, population: population.length, mutants }
}
