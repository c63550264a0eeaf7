/**
 * The steps of CI. Two lanes keep both cores busy: the live tests, which often wait, and everything else at a lower priority.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import process from 'node:process'
import { build, checks } from '../checks/checks.mjs'
import { needsIdleMachine, root, sourceFiles } from '../sources.mjs'
import { dropExtraCertificates, node, npmRun, report, step } from '../steps.mjs'
import { baseEngines, extraEngines } from './ci-engines.mjs'

const timesPath = 'out/test-times.tsv'
const timesFile = join(root, timesPath)

/** The same engine as Chromium's, without the browser around it, for half the processor time. */
const headlessShell = '/usr/bin/chromium-headless-shell'

const liveFiles = sourceFiles('tests').filter((path) => path.endsWith('.live.test.ts'))

/** These let leases and timeouts of a few hundred milliseconds expire, so they must not compete with shops and browsers. */
const hasShortTimeouts = (path) =>
  /^tests\/(drivers|features\/(coordination|messaging|services|transactions)|core\/(primitives|protocols|resilience|runtime|sql))\//.test(
    path,
  )

async function prepare() {
  // It puts faulty files among the sources, so nothing that reads them runs beside it.
  await step(['negative controls of the checks', node('scripts/checks/check-the-checks.mjs')])
  await step(build)
}

async function runLiveTests(name, files, workers) {
  // `.ci/install` installs MySQL only where there is micromamba. Without the server, its suites are skipped.
  const { engineAvailable } = await import('../../dist/api/testing/engines.js')
  await step([
    name,
    [...npmRun('test:live'), '--', `--engines=${baseEngines}`, ...files],
    {
      VITEST_MAX_WORKERS: String(workers),
      HOLDFAST_EXTRA_ENGINES: engineAvailable('mysql').available ? extraEngines.join() : 'mariadb',
    },
  ])
}

async function runAtLowPriority(steps) {
  for (const [name, command] of steps) {
    await step([name, ['nice', '-n', '10', ...command]], { buffered: true })
  }
}

function printSlowestFiles() {
  const rows = readFileSync(timesFile, 'utf8').trim().split('\n')
  rows.sort((one, other) => Number.parseFloat(other) - Number.parseFloat(one))
  console.log(`\nCPU and elapsed seconds of the slowest files; ${timesPath} has all:`)
  console.log(rows.slice(0, 15).join('\n'))
}

dropExtraCertificates()
mkdirSync(dirname(timesFile), { recursive: true })
writeFileSync(timesFile, '')
await Promise.all([step(['browser and engines', ['.ci/install']], { buffered: true }), prepare()])
Object.assign(process.env, { HOLDFAST_BUILT_CHECKOUT: root, HOLDFAST_TEST_TIMES: timesFile })
if (existsSync(headlessShell)) process.env.HOLDFAST_CHROMIUM ??= headlessShell
const sharingFiles = liveFiles.filter((path) => !needsIdleMachine(path))
const inVirtualTime = runAtLowPriority([
  ['unit tests', ['npm', 'test', '--silent']],
  ['simulations', npmRun('test:simulations')],
])
const checking = inVirtualTime.then(() => runAtLowPriority(checks))
await Promise.all([
  runLiveTests('live tests with short timeouts', sharingFiles.filter(hasShortTimeouts), 2),
  inVirtualTime,
])
// Three live tests leave little processor time, which suits only steps without timeouts.
await Promise.all([
  runLiveTests(
    'other live tests',
    sharingFiles.filter((path) => !hasShortTimeouts(path)),
    3,
  ),
  checking,
])
await runLiveTests('disturbances', liveFiles.filter(needsIdleMachine), 1)
printSlowestFiles()
report()
