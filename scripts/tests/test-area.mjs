/**
 * `npm run test:area -- AREA…`: the unit tests and simulations of folders of `src`, and those that import them.
 *
 *   --live  also the live tests, on the installed engines
 *   --only  without the dependents
 *   --list  prints the selection, and runs nothing
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, readdirSync } from 'node:fs'
import { join, posix } from 'node:path'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { root } from '../sources.mjs'
import { npx } from '../steps.mjs'
import { affectedTests } from './affected-tests.mjs'

const { values: options, positionals } = parseArgs({ strict: false })
const unknownFlag = Object.keys(options).find((name) => !['live', 'only', 'list'].includes(name))
if (unknownFlag !== undefined) {
  console.error(`"${unknownFlag}" is not a flag; expected --live, --only or --list`)
  process.exit(2)
}
const foldersIn = (parent) =>
  readdirSync(join(root, parent), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => name)

/** `jobs` is short for `features/jobs`. */
function withLayer(path) {
  const candidates = [path, ...foldersIn('src').map((layer) => `${layer}/${path}`)]
  const exists = (one) =>
    ['src', 'tests'].some((parent) => existsSync(`${join(root, parent, one)}/`))
  return /^(\.|$)/.test(path) ? undefined : candidates.find(exists)
}

const given = positionals.map((path) => posix.normalize(path).replace(/^(src|tests)\/|\/$/g, ''))
const named = given.map(withLayer)
const unknown = given.find((_, index) => named[index] === undefined)
if (named.length === 0 || unknown !== undefined) {
  const problem = unknown === undefined ? 'Name an area' : `"${unknown}" is not an area`
  console.error(`${problem}; expected one of these, or a folder below it such as jobs/workflow:`)
  console.error([...foldersIn('src'), ...foldersIn('src/features')].join(', '))
  process.exit(2)
}

/** A folder of `src` without its own tests is tested in the nearest folder above it. */
function nearestTests(path) {
  if (existsSync(join(root, 'tests', path))) return path
  if (path.includes('/')) return nearestTests(posix.dirname(path))
  console.error(`"${path}" has no folder in tests; omit --only to test its dependents`)
  process.exit(2)
}

const allCode = () =>
  execFileSync('git', ['ls-files', '-co', '--exclude-standard', 'src', 'tests'], {
    cwd: root,
    encoding: 'utf8',
  })
    .split('\n')
    .filter((path) => /\.[cm]?[jt]sx?$/.test(path) && existsSync(join(root, path)))

const paths = options.only
  ? named.map((path) => `tests/${nearestTests(path)}/`)
  : affectedTests(named, allCode())
console.log(paths.join('\n'))
if (!options.list) {
  const projects = ['unit', 'simulations', ...(options.live ? ['live'] : [])]
  const [file, ...parameters] = npx('vitest', 'run', ...projects.map((name) => `--project=${name}`))
  const { status } = spawnSync(file, [...parameters, ...paths], { cwd: root, stdio: 'inherit' })
  process.exitCode = status ?? 1
}
