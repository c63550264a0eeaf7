import { fileURLToPath } from 'node:url'
import { defineConfig, type ViteUserConfig } from 'vitest/config'
import { sqlFiles } from './scripts/build/sql-files.mjs'
import { builtModules } from './scripts/tests/built-modules.ts'
import { SlowestFirst } from './scripts/tests/sequencer.ts'

const source = (path: string): string => fileURLToPath(new URL(`./src/${path}`, import.meta.url))

/**
 * `unit` needs no server and waits for no clock (`npm test`). `simulations` has the simulated scenarios over a few seeds, and
 * `trials` the same over many. `live` and `long` use real engines and real processes. The build runs first, because
 * the tests load its modules.
 */
const elsewhere = ['**/node_modules/**', 'dist/**', 'build/**']

const setupFiles = ['scripts/tests/record-times.ts', 'scripts/tests/fixed-seeds.ts']

const withRealTime = '**/*.{live,long}.test.ts'

/** Simulated scenarios, exhaustive searches, and the less used features: minutes that `npm test` does not have. */
const simulations = [
  'tests/**/*.sim.test.ts',
  'tests/drivers/sqlite/leases/leases.test.ts',
  'tests/features/{batch,coordination,windows,workloads}/**/*.test.ts',
  'tests/features/{jobs/schedule,peer-to-peer/{clocks,snapshot}}/**/*.test.ts',
  'tests/{core/protocols,testing/verification,tools/{console,lab}}/**/*.test.ts',
  'tests/{features/{caches/interleavings,services/rollout/canary-analysis},node/hostile-input}.test.ts',
  'tests/testing/engine-models/*.test.ts',
  'tests/features/jobs/schedules/{deploys,overlap}.test.ts',
  'tests/{deploys,drivers/{cluster,kafka},features/jobs/guarantees,testing/simulator}/**/*.test.ts',
  'tests/features/services/{balancing,dns,hashing,service}/**/*.test.ts',
  'tests/{api/compiler-messages,failures/*-callbacks,package/loaded-modules}.test.ts',
]

/** The slowest searches and experimental features, for which CI has no time. */
const onlyInTrials = [
  'tests/core/protocols/{paxos/{multi-paxos,single-decree},raft/{mutants,small-scope}}.test.ts',
  'tests/{features/{batch/learning,workloads/workload},testing/verification}/**/*.test.ts',
  'tests/core/protocols/hosts/paxos/*.sim.test.ts',
  'tests/features/{peer-to-peer/{gossip,keyspace},search}/**/*.sim.test.ts',
  'tests/drivers/cluster/mutants.sim.test.ts',
  'tests/examples/shop/planted-bugs.sim.test.ts',
  'tests/core/resilience/brown-out.sim.test.ts',
  'tests/testing/test-node/crash-test/work-limit.sim.test.ts',
]

const isLongRun = Boolean(process.env.HOLDFAST_LONG_SEED ?? process.env.HOLDFAST_SEEDS)

const timeoutsOf = (ms: number): ViteUserConfig['test'] => ({
  testTimeout: ms,
  hookTimeout: ms,
  provide: { testTimeout: ms },
})

/**
 * Nothing here waits for real time, so the timeout guards against hanging only; a machine may be slow.
 * Files share the modules of their worker: a process and an import of its own for each would cost more
 * than a fifth of all the time.
 */
const inVirtualTime = {
  isolate: false,
  ...timeoutsOf(isLongRun ? 3_600_000 : 300_000),
  expect: { poll: { timeout: 30_000 } },
  setupFiles: [...setupFiles, 'scripts/tests/project-timeout.ts'],
}

const inRealTime = {
  setupFiles: [
    ...setupFiles,
    'scripts/tests/keep-engine-logs.ts',
    'scripts/tests/extra-engines.ts',
  ],
  testTimeout: 240_000,
  hookTimeout: 120_000,
  // The default of one second is a race against a loaded machine.
  expect: { poll: { timeout: 30_000 } },
  // Each file has its own servers and ports, but some tests need a responsive machine: see `scripts/tests/ci.mjs`.
  maxWorkers: 2,
  sequence: { groupOrder: 1 },
}

const config: ViteUserConfig = defineConfig({
  plugins: [sqlFiles()],
  resolve: {
    alias: [
      {
        find: /^apache-arrow$/,
        replacement: source(
          '../tests/features/batch/sql-engines/node_modules/apache-arrow/Arrow.node.mjs',
        ),
      },
      { find: /^holdfast$/, replacement: source('index.ts') },
      { find: /^holdfast\/(.+)$/, replacement: source('api/$1.ts') },
    ],
  },
  test: {
    globalSetup: ['scripts/tests/build-for-tests.ts'],
    // Vitest would leave one core to itself, which on a machine of two is half of it.
    maxWorkers: '100%',
    sequence: { sequencer: SlowestFirst },
    projects: [
      {
        plugins: [builtModules()],
        test: {
          name: 'unit',
          include: ['tests/**/*.test.ts'],
          exclude: [withRealTime, ...simulations, ...elsewhere],
          ...inVirtualTime,
        },
      },
      {
        plugins: [builtModules()],
        test: {
          name: 'simulations',
          include: simulations,
          exclude: [withRealTime, ...onlyInTrials, ...elsewhere],
          ...inVirtualTime,
          execArgv: [
            // Every core has a worker, so parallel collection only adds overhead.
            '--single-threaded-gc',
            '--min-semi-space-size=32',
            '--max-semi-space-size=32',
          ],
        },
      },
      {
        plugins: [builtModules()],
        test: {
          name: 'trials',
          include: simulations,
          exclude: [withRealTime, ...elsewhere],
          env: { HOLDFAST_TRIALS: 'long' },
          ...inVirtualTime,
          ...timeoutsOf(3_600_000),
        },
      },
      {
        plugins: [builtModules()],
        test: {
          name: 'live',
          include: ['tests/**/*.live.test.ts'],
          exclude: elsewhere,
          ...inRealTime,
          setupFiles: [...inRealTime.setupFiles, 'scripts/tests/engines-in-memory.ts'],
        },
      },
      {
        plugins: [builtModules()],
        test: {
          name: 'long',
          include: ['tests/**/*.long.test.ts'],
          exclude: elsewhere,
          ...inRealTime,
          // Some need minutes of CPU time, and share the machine with another file.
          testTimeout: 900_000,
        },
      },
    ],
  },
})

export default config
