/**
 * What one operation costs in this build and in another: processor time of client and server, allocated bytes, and round trips. It repeats on
 * a busy machine, because the builds take turns in short slices on one core, and so meet the same disturbances. Linux only.
 *
 *   npm run build && node bench/cost/run.mjs [--beside RELEASE|FOLDER] [--only REGEXP] [--rounds 3] [--slices 60]
 *
 * The default is the last release, and `--beside .` shows the noise. The exit code is 1 if an operation takes a tenth more time than there.
 */
import { execFileSync, fork } from 'node:child_process'
import { once } from 'node:events'
import { availableParallelism } from 'node:os'
import { resolve } from 'node:path'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { builtRelease, project, releases } from '../../tests/golden/stores.mjs'
import { median } from '../queue/workloads.mjs'
import { servers } from '../realistic/servers.mjs'
import { workloads } from './workloads.mjs'

const text = (value) => ({ type: 'string', default: value })
const { beside, only, rounds, slices } = parseArgs({
  options: {
    beside: text(Object.keys(releases).at(-1)),
    only: text(''),
    rounds: text('3'),
    slices: text('60'),
  },
}).values
const builds = [project, beside in releases ? builtRelease(releases[beside]) : resolve(beside)]
const warmUpSlices = 60
const timeRatioMin = 0.9
// Only the main thread is measured. It collects all garbage, but leaves the optimizing compiler, whose bursts are no cost of an operation, to others.
const execArgv = ['--single-threaded-gc', '--expose-gc']

// Children inherit both. In the batch class, a process that wakes does not interrupt the one that runs.
execFileSync('taskset', ['-cp', String(availableParallelism() - 1), String(process.pid)])
execFileSync('chrt', ['--batch', '-p', '0', String(process.pid)])

/** Each build has its own server, so that a release does not meet later migrations. */
async function start(build, name) {
  // A slow disk would give timers more time to fire.
  const server = await servers[name.split(', ').at(-1)]({ fsync: 'off' })
  const client = fork(new URL('client.mjs', import.meta.url), [build, name, server.url], {
    execArgv,
    env: { ...process.env, NODE_ENV: 'production' },
  })
  client.on('exit', (code) => {
    if (code !== 0) throw new Error(`"${name}" has failed in ${build}`)
  })
  await once(client, 'message')
  return {
    async runSlice(collectsFirst) {
      const beforeUs = await server.cpuUs()
      client.send({ collectsFirst })
      const [cost] = await once(client, 'message')
      return { ...cost, serverUs: (await server.cpuUs()) - beforeUs }
    },
    async stop() {
      await Promise.all([once(client, 'exit'), client.disconnect()])
      await server.stop()
    },
  }
}

/** New processes for each round, because the compiler treats each a little differently. */
async function runRound(name) {
  const contestants = await Promise.all(builds.map((build) => start(build, name)))
  const results = builds.map(() => [])
  for (let slice = -warmUpSlices; slice < Number(slices); slice += 1) {
    for (const index of slice % 2 === 0 ? [0, 1] : [1, 0]) {
      // A process that has run for long has its lasting objects in the old generation, where they can keep young garbage alive.
      const cost = await contestants[index].runSlice(slice === -warmUpSlices / 2)
      if (slice >= 0) results[index].push(cost)
    }
  }
  await Promise.all(contestants.map(({ stop }) => stop()))
  return results.map((all) => {
    const sum = (key) => all.reduce((total, cost) => total + cost[key], 0)
    const each = (key) => sum(key) / sum('operations')
    return {
      'time, µs': each('clientUs') + each('serverUs'),
      'client, µs': each('clientUs'),
      'server, µs': each('serverUs'),
      'allocated, kB': each('bytes') / 1_000,
      'round trips': each('roundTrips'),
      'resident, MB': median(all.map(({ residentBytes }) => residentBytes)) / 1e6,
    }
  })
}

console.log(
  `For one operation: this build; ${beside}; and the ratio, which favours this build above 1.`,
)
for (const name of Object.keys(workloads).filter((one) => new RegExp(only).test(one))) {
  const all = []
  while (all.length < Number(rounds)) all.push(await runRound(name))
  console.log(name)
  for (const key of Object.keys(all[0][0])) {
    const [now, then] = builds.map((_, index) => median(all.map((round) => round[index][key])))
    const ratios = all.map(([own, other]) => other[key] / own[key])
    const cells = [now.toPrecision(4), then.toPrecision(4), median(ratios).toFixed(2)]
    const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`
    console.log(`  ${key.padEnd(14)}${cells.map((cell) => cell.padStart(9)).join('')}  (${range})`)
    if (key.startsWith('time') && median(ratios) < timeRatioMin) process.exitCode = 1
  }
}
