/**
 * Quotas of jobs: how much of a quota a backlog uses, what the worker costs meanwhile, and what a quota costs that does not bind.
 *
 *   npm run build && node bench/jobs/quotas.mjs [redis|postgres] [backlog|unbound]
 */
import process from 'node:process'
import { setTimeout } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { job } from 'holdfast/jobs'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { postgresServer, redisServer } from 'holdfast/testing/engines'
import { median } from '../queue/workloads.mjs'

const [engine = 'redis', only] = process.argv.slice(2)
const server = await { redis: redisServer, postgres: postgresServer }[engine]()
const node = holdfast({
  namespace: 'bench',
  otherwise: { redis, postgres }[engine](server.url),
  observe: [],
})
const concurrency = 64
const calls = { exchanges: 0, leases: 0, takes: 0 }
let nameCount = 0

const { batch } = await node.port('jobs')
const { exchange } = batch
batch.exchange = async (...values) => {
  const results = await exchange.apply(batch, values)
  calls.exchanges += 1
  for (const { taken = [] } of results) calls.leases += taken.length
  return results
}
const rates = await node.port('rates')
const { take } = rates
rates.take = (requests) => {
  calls.takes += 1
  return take.call(rates, requests)
}

async function defineWithBacklog(count, groups, quotas) {
  const jobs = job(node, `jobs-${++nameCount}`, quotas ? { quotas } : {})
  await jobs.beginAll(Array.from({ length: count }, (_, at) => ({ group: `g${at % groups}` })))
  return jobs
}

async function measureBacklog(count, groups) {
  const perSecond = 200
  const rate = tokenBucket({ count: perSecond, everyMs: 1_000, burst: 50 })
  const api = limiter(node, `api-${nameCount}`, { rate, outage: 'refuse' })
  const jobs = await defineWithBacklog(count, groups, () => [[api, 'key']])
  let started = 0
  const worker = jobs.consume(() => void started++, { concurrency })
  await node.start()
  await setTimeout(1_500) // the burst, and the first look at each group
  const before = { ...calls, started, atMs: performance.now(), usage: process.cpuUsage() }
  await setTimeout(5_000)
  const seconds = (performance.now() - before.atMs) / 1_000
  const { user, system } = process.cpuUsage(before.usage)
  const starts = started - before.started
  const perStart = (key) => +((calls[key] - before[key]) / starts).toFixed(2)
  const row = {
    backlog: count,
    groups,
    'quota used': `${((100 * starts) / seconds / perSecond).toFixed(1)}%`,
    'job store calls a start': perStart('exchanges'),
    'leases a start': perStart('leases'),
    'limiter calls a start': perStart('takes'),
    'CPU ms a start': +((user + system) / 1_000 / starts).toFixed(2),
  }
  await worker.stop()
  return row
}

async function jobsPerSecond(quotas) {
  const count = 5_000
  const jobs = await defineWithBacklog(count, 1, quotas)
  let left = count
  let worker
  const drained = new Promise((resolve) => {
    worker = jobs.consume(() => void (--left === 0 && resolve()), { concurrency })
  })
  const startedMs = performance.now()
  await node.start()
  await drained
  const rate = count / ((performance.now() - startedMs) / 1_000)
  await worker.stop()
  return rate
}

/** The first of the alternating rounds warms up. */
async function measureUnbound() {
  const rate = tokenBucket({ count: 1_000_000, everyMs: 1_000 })
  const api = limiter(node, 'ample', { rate, outage: 'refuse' })
  const rounds = []
  for (let round = 0; round < 10; round += 1)
    rounds.push({ plain: await jobsPerSecond(), quota: await jobsPerSecond(() => [[api, 'key']]) })
  rounds.shift()
  return {
    'jobs/s without a quota': Math.round(median(rounds.map(({ plain }) => plain))),
    'with one': Math.round(median(rounds.map(({ quota }) => quota))),
    'median ratio': +median(rounds.map(({ plain, quota }) => quota / plain)).toFixed(2),
  }
}

if (only !== 'backlog') console.table([await measureUnbound()])
if (only !== 'unbound') {
  console.table([
    await measureBacklog(2_000, 1),
    await measureBacklog(100_000, 1),
    await measureBacklog(100_000, 1_000),
  ])
}
await node.stop()
await server.stop()
