/**
 * `npm run bench [-- --runs 3 --only REGEXP --resume]`: runs the headline comparisons, one script at a time, and gives the median
 * and the range of the runs. Three whole runs on a quiet machine write the table and the chart of docs/benchmarks.md.
 * `--only` selects groups by their title, and only prints. `--resume` keeps the results of the last invocation, and adds the rest.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism, loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { chart } from './chart.mjs'
import { groups } from './comparisons.mjs'
import { writePage } from './page.mjs'
import { summarize, tableOf } from './table.mjs'

const runsMin = 3
const { only, runs, resume } = parseArgs({
  options: {
    only: { type: 'string' },
    runs: { type: 'string', default: String(runsMin) },
    resume: { type: 'boolean' },
  },
}).values
const inRoot = (path) => join(import.meta.dirname, '../..', path)
const peers = inRoot('bench/peers')
const shownPeers = [
  'bullmq',
  'pg-boss',
  'graphile-worker',
  '@sidequest/engine',
  '@dbos-inc/dbos-sdk',
  'moleculer',
  'connect-redis',
  'connect-pg-simple',
  '@verrou/core',
  'rate-limiter-flexible',
  'redis-semaphore',
  'redlock',
  'bentocache',
]
const loadMax = 1
const stealMax = 0.1
const attemptsMax = 2
const load = loadavg()[0]
const run = (program, args, more) =>
  execFileSync(program, args, { cwd: inRoot('.'), stdio: ['ignore', 2, 2], ...more })

function installPeers() {
  const { dependencies } = JSON.parse(readFileSync(join(peers, 'package.json'), 'utf8'))
  const isCurrent = (name) => {
    const file = join(peers, 'node_modules', name, 'package.json')
    return existsSync(file) && JSON.parse(readFileSync(file, 'utf8')).version === dependencies[name]
  }
  if (!shownPeers.every(isCurrent)) run('npm', ['ci', '--ignore-scripts'], { cwd: peers })
  return shownPeers.map((name) => `${name} ${dependencies[name]}`).join(', ')
}

async function serverVersions() {
  const { enginePath } = await import('../../dist/testing/engines/availability.js')
  const of = (name) =>
    /\d+(\.\d+)+/.exec(run(enginePath(name), ['--version'], { stdio: 'pipe' }))[0]
  return `Redis ${of('redis')}, Postgres ${of('postgres')}, MySQL ${of('mysql')}`
}

function measure({ title, command: [script, ...args], rows }) {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  const file = join(folder, 'results.jsonl')
  console.error(`\n${title}`)
  run(process.execPath, [`bench/${script}`, ...args], {
    env: { ...process.env, HOLDFAST_BENCH_RESULTS: file },
  })
  const results = readFileSync(file, 'utf8').trim().split('\n').map(JSON.parse)
  rmSync(folder, { recursive: true })
  function figureOf(metric, contestant) {
    const found = results.find((one) => one.metric === metric && one.contestant === contestant)
    if (found?.value > 0) return found
    throw new Error(`bench/${script} gave no figure for "${contestant}" in "${metric}"`)
  }
  return rows.map(([, metric, ours, peer]) => {
    const [own, other] = [figureOf(metric, ours), figureOf(metric, peer)]
    return { ours: own.value, theirs: other.value, unit: own.unit }
  })
}

/** The ticks of all processors, and those that the host of a virtual machine withheld. Only Linux reports them. */
function readTicks() {
  if (!existsSync('/proc/stat')) return { total: performance.now(), stolen: 0 }
  const ticks = readFileSync('/proc/stat', 'utf8').split(/\s+/).slice(1, 9).map(Number)
  return { total: ticks.reduce((sum, one) => sum + one), stolen: ticks[7] }
}

/** A busy host does not show in the load, and it slows the contestants unequally. */
function measureOnQuietHost(group) {
  for (let attempt = 1; ; attempt += 1) {
    const before = readTicks()
    const figures = measure(group)
    const after = readTicks()
    const steal = (after.stolen - before.stolen) / (after.total - before.total)
    if (steal <= stealMax) return figures
    const message = `The host withheld ${Math.round(steal * 100)} % of the processor time`
    if (attempt === attemptsMax) throw new Error(message)
    console.error(`${message}; repeating the group.`)
  }
}

run(process.execPath, ['scripts/build/build.mjs', '--if-stale', '--complete'])
const versions = installPeers()
const selected = groups.filter(({ title }) => new RegExp(only ?? '', 'i').test(title))
const resultsFile = inRoot('out/bench.json')
/** For each title of a group, the figures of each run. */
const results = resume ? JSON.parse(readFileSync(resultsFile, 'utf8')) : {}
const failed = new Set()
mkdirSync(inRoot('out'), { recursive: true })
// A group's runs are minutes apart, so that a slow spell of the machine does not affect them all.
for (let count = 1; count <= Number(runs); count += 1) {
  for (const group of selected) {
    const earlier = results[group.title] ?? []
    if (earlier.length >= count) continue
    try {
      results[group.title] = [...earlier, measureOnQuietHost(group)]
      writeFileSync(resultsFile, JSON.stringify(results))
      console.error(tableOf([summarize(group, results[group.title])], { showsAims: true }))
    } catch (error) {
      console.error(error)
      failed.add(group.title)
    }
  }
}
const measured = selected
  .filter(({ title }) => title in results)
  .map((group) => summarize(group, results[group.title]))
const isWhole = only === undefined && Number(runs) >= runsMin
const caption = `Medians of ${runs} runs. Node ${process.versions.node}, ${await serverVersions()}, ${availableParallelism()} cores, load ${load.toFixed(1)} before the run`
const footer = `${caption}. Peers: ${versions}.`
console.log(`\n${tableOf(measured, { showsAims: true })}\n\n${footer}`)
if (failed.size > 0) {
  console.error(`These groups failed: ${[...failed].join(', ')}. Add --resume to complete them.`)
  process.exitCode = 1
} else if (isWhole && load > loadMax) {
  console.error(`The page was not written: the load was above ${loadMax} before the run.`)
  process.exitCode = 1
} else if (isWhole) {
  writePage('npm run bench', `${tableOf(measured)}\n\n${footer}`)
  writeFileSync(inRoot('docs/images/benchmarks.svg'), chart(measured, caption))
}
