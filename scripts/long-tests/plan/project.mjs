/**
 * What the release gate and the search need to know of this checkout and machine.
 */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join, relative } from 'node:path'
import process from 'node:process'
import { root } from '../../sources.mjs'
import { dropExtraCertificates } from '../../steps.mjs'
import { allEngines, dueEngines } from './engines.mjs'
import { referenceGraph } from './inputs.mjs'
import { readTree } from './tree.mjs'

export const seedsPath = join(root, 'scripts/long-tests/seeds.json')
export const timesPath = join(root, 'scripts/long-tests/times.json')

const runNode = (...parameters) =>
  execFileSync(process.execPath, parameters, { cwd: root, encoding: 'utf8' })

/** The test files of each Vitest project. */
export function listTests() {
  const files = {}
  const listed = runNode('node_modules/vitest/vitest.mjs', 'list', '--filesOnly', '--json')
  for (const { projectName, file } of JSON.parse(listed)) {
    files[projectName] ??= []
    files[projectName].push(relative(root, file))
  }
  for (const paths of Object.values(files)) paths.sort()
  return files
}

/** `engines` are those that should run, and `usable` those of them that are installed. */
export async function readProject({ hasAllEngines }) {
  dropExtraCertificates()
  if (!existsSync(join(root, 'dist/.built'))) runNode('scripts/build/build.mjs', '--if-stale')
  const { engineAvailable } = await import('../../../dist/api/testing/engines.js')
  const { releases } = await import('../../../tests/golden/stores.mjs')
  const [release, commit] = Object.entries(releases).at(-1)
  const tree = readTree(root)
  const graph = referenceGraph(tree)
  const engines = hasAllEngines ? allEngines : dueEngines(tree, graph, tree.changedSince(commit))
  const usable = engines.filter((engine) => engineAvailable(engine).available)
  return { tree, graph, files: listTests(), release, engines, usable }
}

/** Builds, and sets the variables that all steps inherit. */
export function prepareRun({ usable }) {
  if (process.env.HOLDFAST_BUILT_CHECKOUT !== root) runNode('scripts/build/build.mjs')
  process.env.HOLDFAST_BUILT_CHECKOUT = root
  process.env.HOLDFAST_OMITTED_ENGINES = allEngines.filter((one) => !usable.includes(one)).join()
}
