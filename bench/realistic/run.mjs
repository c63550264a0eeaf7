/**
 * Jobs under the load of a typical service (`workload.mjs`), beside BullMQ, pg-boss and Graphile Worker. First each contestant runs
 * at its highest rate. Then all run at half the rate of the slowest, for the time from a job's begin to its start. A figure is the
 * median of alternating rounds, after one that warms up. The peers need Node 22 or later.
 *
 *   node bench/realistic/run.mjs [--only REGEXP] [--rounds 3] [--seconds 5] [--rate JOBS_PER_SECOND]
 */
import { parseArgs } from 'node:util'
import { record } from '../headline/results.mjs'
import { median } from '../queue/workloads.mjs'
import { contestants } from './contestants.mjs'
import { deploy } from './deployment.mjs'

const text = (value) => ({ type: 'string', default: value })
const { only, rounds, seconds, rate } = parseArgs({
  options: { only: text(''), rounds: text('3'), seconds: text('5'), rate: text('') },
}).values

async function mediansOf(deployments, round) {
  const results = deployments.map(() => [])
  for (let count = 0; count < Number(rounds); count += 1) {
    for (const [index, one] of deployments.entries()) results[index].push(await round(one))
  }
  return results.map((all) =>
    Object.fromEntries(Object.keys(all[0]).map((key) => [key, median(all.map((one) => one[key]))])),
  )
}

const unitOf = (key) => ({ Ms: 'ms', Us: 'µs', Mb: 'MB' })[key.slice(-2)]

function report(title, deployments, results) {
  const table = {}
  for (const [index, { name }] of deployments.entries()) {
    table[name] = {}
    for (const [key, value] of Object.entries(results[index])) {
      record({ metric: `${title}: ${key}`, contestant: name, value, unit: unitOf(key) })
      table[name][key] = Number(value.toPrecision(3))
    }
  }
  console.log(title)
  console.table(table)
}

for (const [engine, ofEngine] of Object.entries(contestants)) {
  const deployments = []
  for (const name of Object.keys(ofEngine)) {
    if (new RegExp(only).test(`${name} on ${engine}`)) deployments.push(await deploy(engine, name))
  }
  if (deployments.length === 0) continue
  for (const one of deployments) await one.saturate(2 * seconds)
  const saturated = await mediansOf(deployments, (one) => one.saturate(Number(seconds)))
  report(`${engine}, saturated`, deployments, saturated)
  const perSecond = Number(rate) || Math.min(...saturated.map((one) => one.perSecond)) / 2
  const steady = await mediansOf(deployments, (one) => one.runAtRate(Number(seconds), perSecond))
  report(`${engine}, steady`, deployments, steady)
  for (const one of deployments) await one.stop()
}
