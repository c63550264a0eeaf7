/**
 * The steps of the release gate and of the search. `../resumable/resume.mjs` describes steps and parts.
 */
import { dirname } from 'node:path'
import { node } from '../../steps.mjs'
import { baseEngines, extraEnginesOf } from '../../tests/ci-engines.mjs'
import { reporterFlags } from '../resumable/resume.mjs'
import { isOfOtherDriver } from './engines.mjs'
import { codeInputs, productInputs } from './inputs.mjs'
import { notInCi } from './suite-titles.mjs'

/** CI has the seed 1. */
const gateSeed = '2'

/** How many seeds of each scenario one step of the search runs. */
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

const longTests = (...names) => names.map((name) => `tests/${name}.long.test.ts`)

const disturbances = longTests(
  'features/jobs/disturbances/disturbances',
  'features/transactions/disturbances/disturbances',
)
const soaks = longTests(
  'features/jobs/disturbances/soak',
  'features/transactions/disturbances/soak',
  'features/sharding/disturbances/soak',
  'drivers/cluster/namespaces/faults',
)
const [generatedSql] = longTests('features/sharding/pool/generated')

/** These test nothing but volume. Other files have cases of volume behind `HOLDFAST_VOLUME`. */
const onlyVolume = longTests(
  'features/stores/store/expired',
  'features/jobs/workflow/scale',
  'tools/move/jobs/million',
)

/** A helper that only exports the flag does not count. */
const hasFullSize = /^(?!export const isFull).*(\bisFull\b|HOLDFAST_TEST_ENGINES)/m

const vitest = (project, ...parameters) =>
  node(
    'node_modules/vitest/vitest.mjs',
    'run',
    `--project=${project}`,
    ...reporterFlags,
    ...parameters,
  )

const fileStep = ({ graph }, path, environment = {}, flags = []) => ({
  name: path,
  command: vitest(path.endsWith('.live.test.ts') ? 'live' : 'long', ...flags, path),
  environment: { HOLDFAST_TEST_ENGINES: 'all', HOLDFAST_LONG_SEED: gateSeed, ...environment },
  isInput: graph.inputsOf([path]),
})

/** One step for each folder, so that an interruption loses little. */
const simulationSteps = ({ graph }, paths, environment) =>
  [...new Set(paths.map((path) => dirname(path)))].map((name) => {
    const own = paths.filter((path) => dirname(path) === name)
    return { name, command: vitest('trials', ...own), environment, isInput: graph.inputsOf(own) }
  })

const chaosStep = (name, flags, environment) => ({
  name,
  command: node('build/shop/load/chaos.js', ...flags.split(' ')),
  environment,
  isInput: productInputs,
})
const shopUnderKills = (seed) =>
  chaosStep('shop under kills', `--kills 25 --shop-kills 1 --pauses 1 --rate 15 --seed ${seed}`)

/** What CI leaves of a live file: all of it if it has a larger size, and otherwise its suites on other engines. */
function remainderOf(project, path) {
  const { graph, engines } = project
  if (graph.mentions([path], hasFullSize)) return [fileStep(project, path)]
  const inCi = [...baseEngines, ...extraEnginesOf(path)]
  const others = engines.filter((engine) => !inCi.includes(engine))
  if (!others.some((engine) => graph.mentions([path], new RegExp(`\\b${engine}\\b`)))) return []
  return [fileStep(project, path, { HOLDFAST_CI_ENGINES: inCi.join() }, ['-t', notInCi])]
}

/** `origin` is the line that a failed step gets in `seeds.json`. */
export const randomSteps = (project, seed) =>
  [
    ...Object.entries(seedsOf).map(([name, count]) => ({
      name: `simulate ${name}`,
      command: node(
        'dist/tools/cli/main.js',
        'simulate',
        name,
        '--seeds',
        `${count}`,
        '--seed',
        `${seed}`,
      ),
      isInput: productInputs,
    })),
    propertyStep(project, seed),
    fuzzingStep(project, seed),
    shopUnderKills(seed),
    fileStep(project, generatedSql, { HOLDFAST_FIRST_SEED: `${seed}` }),
    ...disturbances.map((path) => fileStep(project, path, { HOLDFAST_LONG_SEED: `${seed}` })),
  ].map((step) => ({
    ...step,
    name: `${step.name} with seed ${seed}`,
    origin: { step: step.name, seed },
  }))

function propertyStep({ graph, files }, seed) {
  const paths = files.unit.filter((path) => graph.mentions([path], /fast-check/))
  return {
    name: 'property tests',
    command: vitest('unit', ...paths),
    environment: { HOLDFAST_PROPERTY_SEED: `${seed}` },
    isInput: graph.inputsOf(paths),
  }
}

function fuzzingStep({ graph, files }, seed) {
  const paths = files.unit.filter((path) => graph.mentions([path], /\bfuzzRuns\b/))
  return {
    name: 'parser fuzzing',
    command: vitest('unit', ...paths),
    environment: { HOLDFAST_PROPERTY_SEED: `${seed}`, HOLDFAST_FUZZ: '30' },
    isInput: graph.inputsOf(paths),
  }
}

/** The simulated tests over all their own seeds. */
export const trialSteps = (project) =>
  simulationSteps(project, project.files.trials).map((step) => ({
    ...step,
    origin: { step: step.name },
  }))

export const volumeSteps = (project) =>
  project.files.long
    .filter(
      (path) => onlyVolume.includes(path) || project.graph.mentions([path], /HOLDFAST_VOLUME/),
    )
    .map((path) => fileStep(project, path, { HOLDFAST_VOLUME: '1' }))

function regressionStep(project, { step, seed }) {
  const steps = seed === undefined ? trialSteps(project) : randomSteps(project, seed)
  const found = steps.find(({ origin }) => origin.step === step)
  if (found === undefined) throw new Error(`seeds.json names "${step}", which the search lacks`)
  return found
}

/**
 * Many live tests mostly wait, and what needs only processor time fills the gaps. The soak of jobs can fill two cores, and so can
 * the other three together. A step beside them starves, and fails at its timeout.
 */
export function gateParts(project, failedSeeds, soakMinutes) {
  const { files, engines } = project
  const elsewhere = [...disturbances, ...soaks, ...onlyVolume]
  const fileSteps = [
    ...files.long
      .filter((path) => !elsewhere.includes(path))
      .map((path) => fileStep(project, path)),
    ...files.live.flatMap((path) => remainderOf(project, path)),
  ].filter(({ name }) => !isOfOtherDriver(name, engines))
  const simulations = simulationSteps(
    project,
    files.trials.filter((path) => !files.simulations.includes(path)),
    // Unlike `--maxWorkers`, the variable overrides a project's own value.
    { VITEST_MAX_WORKERS: '1', HOLDFAST_FEW_SEEDS: '1' },
  )
  const mutants = {
    name: 'mutants',
    command: node('scripts/long-tests/mutate.mjs', '--fast', '--seeds', '60', '--no-clean'),
    isInput: codeInputs,
  }
  const chaos = [
    shopUnderKills(1),
    chaosStep(
      'shop under kills, on Redis and Postgres',
      '--servers --kills 9 --shop-kills 1 --pauses 0',
    ),
    chaosStep(
      'shop with a mutant',
      '--kills 12 --shop-kills 0 --pauses 0 --rate 15 --expect-broken',
      { HOLDFAST_SHOP_BUG: 'lost-compensation' },
    ),
  ]
  const [jobsSoak, ...otherSoaks] = soaks.map((path) => ({
    ...fileStep(project, path, { HOLDFAST_SOAK_MINUTES: soakMinutes }),
    name: `${path} for ${soakMinutes} minutes`,
  }))
  return [
    { name: 'simulations', steps: simulations, isBackground: true, concurrency: 2 },
    { name: 'mutants', steps: [mutants], isBackground: true },
    { name: 'seeds', steps: failedSeeds.map((entry) => regressionStep(project, entry)) },
    { name: 'chaos', steps: chaos },
    { name: 'disturbances', steps: disturbances.map((path) => fileStep(project, path)) },
    { name: 'engines', steps: fileSteps, concurrency: 3, concurrencyMax: 12 },
    { name: 'soak', steps: [jobsSoak] },
    { name: 'soak', steps: otherSoaks, concurrency: otherSoaks.length },
  ]
}
