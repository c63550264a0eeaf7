/**
 * Jobs under the load of a typical service (`workload.mjs`), beside BullMQ, pg-boss, Graphile Worker and Sidequest. First each contestant runs
 * at its highest rate. Then those that match `--steady` run at half the rate of their slowest, or only at `--rate`, for latency and memory.
 * A figure is the median of alternating rounds, after one that warms up.
 *
 *   node bench/realistic/run.mjs [--only REGEXP] [--steady REGEXP] [--rounds 3] [--seconds 5] [--rate JOBS_PER_SECOND | --saturated-only]
 */
import { parseArgs } from 'node:util'
import { record } from '../headline/results.mjs'
import { median } from '../queue/workloads.mjs'
import { contestants } from './contestants.mjs'
import { deploy } from './deployment.mjs'

const text = (value) => ({ type: 'string', default: value })
const { only, steady, rounds, seconds, rate, ...flags } = parseArgs({
  options: {
    only: text(''),
    steady: text(''),
    rounds: text('3'),
    seconds: text('5'),
    rate: text(''),
    'saturated-only': { type: 'boolean' },
  },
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

/** Each comparison has new processes, because a heap does not shrink after a higher rate. */
async function compare(engine, names, title, round) {
  const deployments = []
  for (const name of names) deployments.push(await deploy(engine, name))
  for (const one of deployments) await round(one, 2 * seconds)
  const results = await mediansOf(deployments, (one) => round(one, Number(seconds)))
  report(`${engine}, ${title}`, deployments, results)
  for (const one of deployments) await one.stop()
  return results
}

for (const [engine, ofEngine] of Object.entries(contestants)) {
  const names = Object.keys(ofEngine).filter((name) =>
    new RegExp(only).test(`${name} on ${engine}`),
  )
  if (names.length === 0) continue
  const saturated = rate
    ? []
    : await compare(engine, names, 'saturated', (one, s) => one.saturate(s))
  if (flags['saturated-only']) continue
  const isSteady = (_, index) => new RegExp(steady).test(names[index])
  const rates = saturated.filter(isSteady).map((one) => one.perSecond)
  const perSecond = Number(rate) || Math.min(...rates) / 2
  await compare(engine, names.filter(isSteady), 'steady', (one, s) => one.runAtRate(s, perSecond))
}
