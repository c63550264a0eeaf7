/**
 * Takes the pictures of `docs/operations/console.md` by running the console's browser tests. The charts fill first, for so many seconds:
 * `node scripts/console-pictures.mjs [SECONDS]`, default 240.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'

const folder = 'docs/images/console'
mkdirSync(folder, { recursive: true })
const tests = [
  'dashboard',
  'releases',
  'workloads',
  'stored-work',
  'runs-and-forms',
  'history',
  'health',
].map((name) => `tests/console/${name}`)
execFileSync(process.execPath, ['scripts/test-live.mjs', '--project=long', ...tests], {
  stdio: 'inherit',
  env: {
    ...process.env,
    HOLDFAST_SLOW_SERVICE: 'payment',
    HOLDFAST_PICTURES: folder,
    HOLDFAST_PICTURES_AFTER_MS: String((process.argv[2] ?? 240) * 1_000),
  },
})
