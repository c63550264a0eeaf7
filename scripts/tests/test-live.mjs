/**
 * Live tests, with the engines that must be there: `npm run test:live -- --engines redis,postgres`. `--all` asks
 * for every engine, and for long runs at their full size. `--long` runs the `*.long.test.ts` files instead, and `--all` both. All other
 * arguments go to Vitest.
 */
import { spawnSync } from 'node:child_process'
import process from 'node:process'
import { root } from '../sources.mjs'

const given = process.argv.slice(2)
const parameters = given
  .filter((one) => one !== '--long')
  .map((one) => (one === '--all' ? '--engines=all' : one))
const projects = given.includes('--all')
  ? ['live', 'long']
  : [given.includes('--long') ? 'long' : 'live']
const env = { ...process.env }
const at = parameters.findIndex((parameter) => /^--engines(=|$)/.test(parameter))
if (at >= 0) {
  const [named = ''] = parameters.splice(at, parameters[at] === '--engines' ? 2 : 1).slice(-1)
  env.HOLDFAST_TEST_ENGINES = named.replace(/^--engines=?/, '')
}
const command = [
  'node_modules/vitest/vitest.mjs',
  'run',
  ...projects.map((name) => `--project=${name}`),
  ...parameters,
]
process.exitCode =
  spawnSync(process.execPath, command, { cwd: root, env, stdio: 'inherit' }).status ?? 1
