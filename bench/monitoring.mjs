/**
 * What monitoring costs.
 *
 *     node bench/monitoring.mjs                 the statements of one check for unclaimed work on MySQL, with 1 and 50 served names of each kind
 *     node bench/monitoring.mjs --beside COPY   the processor time of a call of a limiter and of a policy, here and in another built checkout
 */
import { join, resolve } from 'node:path'
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { createPool } from 'mysql2/promise'
import { Registry } from 'prom-client'

const { beside } = parseArgs({ options: { beside: { type: 'string' } } }).values
const load = (root, path) => import(pathToFileURL(join(resolve(root), 'dist', path)).href)

async function countStatements(url, names) {
  const { holdfast } = await load('.', 'index.js')
  const { mysql } = await load('.', 'api/drivers/mysql.js')
  const { job } = await load('.', 'api/jobs.js')
  const { queue } = await load('.', 'api/messaging.js')
  const options = { namespace: `names-${names}`, observe: [] }
  const worker = holdfast({ ...options, otherwise: mysql(url) })
  for (let index = 0; index < names; index += 1) {
    job(worker, `job-${index}`).consume(() => {})
    queue(worker, `queue-${index}`).consume(() => {}, { concurrency: 1 })
  }
  const pool = createPool({ uri: url, connectionLimit: 1 })
  const watcher = holdfast({ ...options, otherwise: mysql(pool) })
  await Promise.all([worker.start(), watcher.start(), watcher.port('jobs')])
  const questions = async () =>
    Number((await pool.query("SHOW SESSION STATUS LIKE 'Questions'"))[0][0].Value)
  // The first reading also finds the tables. By the second, the worker has announced its names.
  await watcher.publications.read()
  await sleep(15_000)
  const before = await questions()
  await watcher.publications.read()
  await sleep(2_000)
  console.log(`${names} names of each kind: ${(await questions()) - before - 1} statements`)
  await Promise.all([worker.stop(), watcher.stop()])
  await pool.end()
}

async function callsIn(root) {
  const { holdfast } = await load(root, 'index.js')
  const { sqlite } = await load(root, 'api/drivers/sqlite.js')
  const { prometheus } = await load(root, 'api/observability.js')
  const rules = await load(root, 'api/resilience.js')
  // It answers at once, so that the engine's time does not hide the limiter's.
  const rates = {
    capabilities: {},
    take: async (asks) => ({
      allowed: true,
      limits: asks.map(() => ({ remaining: 1, retryAfterMs: 0 })),
    }),
  }
  const driver = { ...sqlite(':memory:'), open: async () => ({ rates, close: async () => {} }) }
  const node = holdfast({
    namespace: 'bench',
    rates: driver,
    observe: [prometheus(new Registry())],
  })
  const rate = rules.tokenBucket({ count: 1, everyMs: 1 })
  const limiter = rules.limiter(node, 'calls', { rate, outage: 'refuse' })
  const policy = rules.policy(node, 'bank', [
    rules.timeout({ timeoutMs: 10_000 }),
    rules.circuitBreaker({ failureShareMax: 0.5, openMs: 1_000 }),
    rules.bulkhead({ concurrency: 10 }),
  ])
  if (!(await limiter.take('key')).counted) throw new Error('the limiter has not used its store')
  return { node, limiter: () => limiter.take('key'), policy: () => policy.run(async () => {}) }
}

async function microsOf(call) {
  const count = 20_000
  const before = process.cpuUsage()
  for (let index = 0; index < count; index += 1) await call()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / count
}

if (beside === undefined) {
  const server = await (await load('.', 'api/testing/engines.js')).mysqlServer()
  await Promise.all([1, 50].map((names) => countStatements(server.url, names))).finally(server.stop)
} else {
  const sides = [await callsIn('.'), await callsIn(beside)]
  for (const name of ['limiter', 'policy']) {
    const best = sides.map(() => Number.POSITIVE_INFINITY)
    for (let round = 0; round < 12; round += 1) {
      for (const [at, side] of sides.entries())
        best[at] = Math.min(best[at], await microsOf(side[name]))
    }
    console.log(`${name}: ${best[0].toFixed(2)} µs, and ${best[1].toFixed(2)} µs in ${beside}`)
  }
  await Promise.all(sides.map(({ node }) => node.stop()))
}
