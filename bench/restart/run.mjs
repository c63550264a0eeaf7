/**
 * The processor time, user and system, that each service of the demo takes from its start until it is ready on an existing
 * data folder. The builds take turns, so a busy machine affects them alike.
 *
 *   npm run build && node bench/restart/run.mjs [--beside RELEASE|COMMIT|FOLDER]... [--only REGEXP] [--rounds 7]
 *
 * The default is the last release. A release or a commit gets the complete build, and a folder is measured as it is.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { builtRelease, project, releases } from '../../tests/golden/stores.mjs'
import { median } from '../queue/workloads.mjs'

const { beside, only, rounds } = parseArgs({
  options: {
    beside: { type: 'string', multiple: true, default: [Object.keys(releases).at(-1)] },
    only: { type: 'string', default: '' },
    rounds: { type: 'string', default: '7' },
  },
}).values
const folderOf = (name) => (existsSync(name) ? resolve(name) : builtRelease(releases[name] ?? name))
const builds = [project, ...beside.map(folderOf)]
const { plan } = await import('../../dist/examples/shop/plan.js')
const services = plan.services.filter(({ name }) => new RegExp(only).test(name))
// Node parses these certificates at each start, whatever the program.
const { NODE_EXTRA_CA_CERTS: _, ...environment } = process.env

async function startMs(build, dataFolder, { name, entry }) {
  const child = fork(join(build, 'dist/examples/shop', entry), {
    execArgv: ['--require', join(import.meta.dirname, 'probe.cjs')],
    env: {
      ...environment,
      HOLDFAST_INSTANCE: `${name}-1`,
      HOLDFAST_SERVICE: name,
      HOLDFAST_DATA: dataFolder,
      // As `holdfast demo --idle` sets them.
      HOLDFAST_SHOP_OBSERVE: 'traces',
      SHOP_CUSTOMERS: 'off',
    },
  })
  const exited = once(child, 'exit')
  const [{ usage } = {}] = await Promise.race([once(child, 'message'), exited.then(() => [])])
  if (usage === undefined) throw new Error(`${name} of ${build} ended before it was ready`)
  child.kill('SIGKILL')
  await exited
  return (usage.user + usage.system) / 1_000
}

function printRow(name, cells) {
  console.log(name.padEnd(12) + cells.map((cell) => cell.padStart(24)).join(''))
}

const data = mkdtempSync(join(tmpdir(), 'holdfast-restart-'))
try {
  const dataFolders = builds.map(() => mkdtempSync(join(data, 'data-')))
  const totalsMs = builds.map(() => 0)
  console.log('Processor time in ms: the median, and the range.')
  printRow('', ['this build', ...beside])
  for (const service of services) {
    const times = builds.map(() => [])
    // Round 0 creates the files.
    for (let round = 0; round <= Number(rounds); round += 1) {
      for (const [index, build] of builds.entries()) {
        const ms = await startMs(build, dataFolders[index], service)
        if (round > 0) times[index].push(Math.round(ms))
      }
    }
    for (const [index, all] of times.entries()) totalsMs[index] += median(all) * service.instances
    printRow(
      service.name,
      times.map((all) => `${median(all)} (${Math.min(...all)} to ${Math.max(...all)})`),
    )
  }
  const processes = services.reduce((sum, { instances }) => sum + instances, 0)
  printRow(
    `mean of ${processes}`,
    totalsMs.map((ms) => (ms / processes).toFixed(0)),
  )
} finally {
  rmSync(data, { recursive: true, force: true, maxRetries: 5 })
}
