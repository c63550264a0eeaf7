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
  await setTimeout(3_000) // the burst, and the first look at each group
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

async function drain({ handlerMs, groups }, quotas) {
  const count = handlerMs === 0 ? 2_500 : 640
  const jobs = await defineWithBacklog(count, groups, quotas)
  let left = count
  let worker
  const drained = new Promise((resolve) => {
    const finish = () => void (--left === 0 && resolve())
    const handler = handlerMs === 0 ? finish : () => setTimeout(handlerMs).then(finish)
    worker = jobs.consume(handler, { concurrency })
  })
  const startedMs = performance.now()
  const usage = process.cpuUsage()
  const callsBefore = calls.exchanges + calls.takes
  await node.start()
  await drained
  const { user, system } = process.cpuUsage(usage)
  const perSecond = count / ((performance.now() - startedMs) / 1_000)
  const storeCalls = (1_000 * (calls.exchanges + calls.takes - callsBefore)) / count
  await worker.stop()
  return { perSecond, cpuUs: (user + system) / count, storeCalls }
}

/** The first two of the alternating rounds warm up. */
async function measureUnbound(load) {
  const rate = tokenBucket({ count: 1_000_000, everyMs: 1_000 })
  const api = limiter(node, `ample-${nameCount}`, { rate, outage: 'refuse' })
  const all = []
  for (let round = 0; round < 7; round += 1)
    all.push({ plain: await drain(load), quota: await drain(load, () => [[api, 'key']]) })
  const rounds = all.slice(2)
  const both = (key) =>
    ['plain', 'quota'].map((side) => Math.round(median(rounds.map((round) => round[side][key]))))
  const ratios = rounds.map(({ plain, quota }) => quota.perSecond / plain.perSecond)
  return {
    ...load,
    'jobs/s without and with a quota': both('perSecond').join(', '),
    'median ratio': +median(ratios).toFixed(2),
    'store calls for 1,000 jobs': both('storeCalls').join(', '),
    'CPU µs a job': both('cpuUs').join(', '),
  }
}

if (only !== 'backlog') {
  console.table([
    await measureUnbound({ handlerMs: 0, groups: 1 }),
    await measureUnbound({ handlerMs: 0, groups: 100 }),
    await measureUnbound({ handlerMs: 10, groups: 1 }),
  ])
}
if (only !== 'unbound') {
  console.table([
    await measureBacklog(2_000, 1),
    await measureBacklog(100_000, 1),
    await measureBacklog(100_000, 1_000),
  ])
}
await node.stop()
await server.stop()
