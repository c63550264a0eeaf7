/**
 * `npm run test:long [-- PART…]`: what is too slow or too random for CI. Without a part it runs them all, which takes hours.
 * It records the result of each step, and the same command resumes.
 *
 *   --rerun-failed  also runs the steps that failed
 *   --summary       prints the recorded results, and runs nothing
 */
import { execFileSync } from 'node:child_process'
import { dirname, relative } from 'node:path'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { needsIdleMachine, root } from '../sources.mjs'
import { dropExtraCertificates, node, npmRun } from '../steps.mjs'
import { openRecord } from './resumable/record.mjs'
import { reporterFlags, resume } from './resumable/resume.mjs'
import { summarize } from './resumable/summary.mjs'

const { values: options, positionals: asked } = parseArgs({
  options: { 'rerun-failed': { type: 'boolean' }, summary: { type: 'boolean' } },
  allowPositionals: true,
})
const record = openRecord(root, process.env.HOLDFAST_LONG_SEED)
const { seed } = record

const seedsOf = {
  cluster: 12,
  decision: 40,
  idempotency: 40,
  ids: 20,
  lease: 40,
  lock: 40,
  outbox: 20,
  paxos: 40,
  queue: 40,
  raft: 60,
  rpc: 40,
  saga: 40,
  sqlite: 20,
  topic: 20,
  shop: 15,
}

const chaos = (flags) => node('build/shop/load/chaos.js', ...flags.split(' '))

const vitest = (...parameters) => node('node_modules/vitest/vitest.mjs', ...parameters)

/**
 * One step for each test file or group of them, so that an interruption loses little. The steps share Vitest's cache of
 * transformed sources.
 */
function stepsFor(projects, command, groupOf = (path) => path) {
  const [file, ...list] = vitest(
    'list',
    '--filesOnly',
    '--json',
    ...projects.map((name) => `--project=${name}`),
  )
  const paths = JSON.parse(execFileSync(file, list, { cwd: root, encoding: 'utf8' }))
    .map((test) => relative(root, test.file))
    .sort()
  return [...new Set(paths.map((path) => groupOf(path)))].map((group) => [
    group,
    [
      ...command,
      ...reporterFlags,
      '--experimental.fsModuleCache=true',
      ...paths.filter((path) => groupOf(path) === group),
    ],
  ])
}

const live = (...parameters) => node('scripts/tests/test-live.mjs', ...parameters)
const liveSteps = () => stepsFor(['live', 'long'], live('--all'))

const soakMinutes = process.env.HOLDFAST_SOAK_MINUTES ?? '60'
const soaks = {
  'jobs, workflows and schedules': ['--all', 'tests/jobs/disturbances/soak.long.test.ts'],
  'transactions between services': ['--all', 'tests/transactions/disturbances/soak.long.test.ts'],
  'a sharded application': ['--all', 'tests/data/disturbances/soak.long.test.ts'],
  'a cluster in network namespaces': [
    '--long',
    'tests/drivers/cluster/namespaces/faults.long.test.ts',
  ],
}
// Otherwise the part `disturbances` would run the soaks too.
delete process.env.HOLDFAST_SOAK_MINUTES

const stepsOf = {
  simulations: () =>
    // Unlike `--maxWorkers`, the variable overrides a project's own value.
    stepsFor(['trials'], vitest('run', '--project=trials'), dirname).map((step) => [
      ...step,
      { VITEST_MAX_WORKERS: '1' },
    ]),
  seeds: () => [
    ...Object.entries(seedsOf).map(([name, seeds]) => [
      `${name} from seed ${seed}`,
      node('dist/cli/main.js', 'simulate', name, '--seeds', String(seeds), '--seed', seed),
    ]),
    [
      'property tests',
      [...npmRun('test'), '--', ...reporterFlags],
      { HOLDFAST_PROPERTY_SEED: seed },
    ],
  ],
  mutants: () => [
    ['mutants', node('scripts/long-tests/mutate.mjs', '--fast', '--seeds', '60', '--no-clean')],
  ],
  chaos: () => [
    ['shop under kills', chaos('--kills 25 --shop-kills 1 --pauses 1 --rate 15')],
    [
      'shop under kills, on Redis and Postgres',
      chaos('--servers --kills 9 --shop-kills 1 --pauses 0'),
    ],
    [
      'shop with a mutant',
      chaos('--kills 12 --shop-kills 0 --pauses 0 --rate 15 --expect-broken'),
      { HOLDFAST_SHOP_BUG: 'lost-compensation' },
    ],
  ],
  disturbances: () => liveSteps().filter(([path]) => needsIdleMachine(path)),
  slow: () => stepsFor(['long'], live('--long')),
  engines: () => liveSteps().filter(([path]) => !needsIdleMachine(path)),
  soak: () =>
    Object.entries(soaks).map(([name, parameters]) => [
      `${name} for ${soakMinutes} minutes`,
      live(...parameters, ...reporterFlags),
      { HOLDFAST_SOAK_MINUTES: soakMinutes },
    ]),
}

/** Many live tests mostly wait, and the soaks are paced. What needs only processor time fills the gaps. */
const schedulingOf = {
  simulations: { isBackground: true, concurrency: 2 },
  seeds: { isBackground: true },
  mutants: { isBackground: true },
  slow: { concurrency: 2, concurrencyMax: 4 },
  engines: { concurrency: 2, concurrencyMax: 4 },
  soak: { concurrency: Object.keys(soaks).length },
}

const unknown = asked.find((name) => !Object.hasOwn(stepsOf, name))
if (unknown !== undefined) {
  console.error(`"${unknown}" is not a part; expected some of: ${Object.keys(stepsOf).join(', ')}`)
  process.exit(2)
}
// `disturbances` and `engines` include `slow`.
const chosen =
  asked.length > 0 ? [...new Set(asked)] : Object.keys(stepsOf).filter((name) => name !== 'slow')
const parts = chosen.map((name) => ({
  name,
  steps: stepsOf[name](),
  ...schedulingOf[name],
}))

console.log(`The seed is ${seed}. Results and logs are in ${record.folder}`)
if (!options.summary) {
  dropExtraCertificates()
  execFileSync(process.execPath, ['scripts/build/build.mjs'], { cwd: root, stdio: 'inherit' })
  Object.assign(process.env, { HOLDFAST_BUILT_CHECKOUT: root, HOLDFAST_LONG_SEED: seed })
  await resume(record, parts, { rerunFailed: options['rerun-failed'] })
}
const { text, hasPassed } = summarize(record, parts)
console.log(`\n${text}`)
process.exitCode = hasPassed ? 0 : 1
