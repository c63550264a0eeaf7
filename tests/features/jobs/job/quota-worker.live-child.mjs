/** A worker whose jobs and limiter are on different engines. It notes each start in a file that all workers share. */
import { appendFileSync } from 'node:fs'
import { holdfast } from 'holdfast'
import { job } from 'holdfast/jobs'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { engines } from '../workflow/engines.mjs'

const { name, jobs, rates, rate, concurrency, startsPath } = JSON.parse(process.argv[2])
const driverOf = async ({ engine, url }) => (await engines[engine].connect(url)).driver
const node = holdfast({
  namespace: 'workflows',
  jobs: await driverOf(jobs),
  rates: await driverOf(rates),
  observe: [{ event: (event) => event === 'ratesLost' && process.send(event) }],
})
const api = limiter(node, 'api', { rate: tokenBucket(rate), outage: 'refuse' })

job(node, name, { quotas: (cost) => [[api, 'key', { cost }]] }).consume(
  (cost, { id, attempt }) =>
    appendFileSync(startsPath, `${JSON.stringify({ id, attempt, cost, atMs: Date.now() })}\n`),
  { concurrency, ttlMs: 3_000 },
)
await node.start()
