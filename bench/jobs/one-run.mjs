/**
 * What one five-step workflow costs on Postgres when runs come one at a time, beside DBOS and a bare baseline: a committed insert for
 * the start, each step and the end. Figures are medians of short alternating rounds; the first third of them warms up.
 *
 *   npm run build && npm ci --prefix bench/peers --ignore-scripts && node bench/jobs/one-run.mjs [seconds]
 */
import { createRequire } from 'node:module'
import process from 'node:process'
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { workflow } from 'holdfast/jobs'
import { postgresServer } from 'holdfast/testing/engines'
import pg from 'pg'
import { dbosWorkflow } from '../peers/dbos.mjs'
import { median } from '../queue/workloads.mjs'

const [seconds = 30] = process.argv.slice(2).map(Number)
const runsPerRound = 25

let statements = 0
const pgOfPeers = createRequire(new URL('../peers/', import.meta.url))('pg')
for (const { prototype } of new Set([pg.Client, pgOfPeers.Client])) {
  const { query } = prototype
  prototype.query = function counted(...values) {
    statements += 1
    return query.apply(this, values)
  }
}

const server = await postgresServer()
const pool = new pg.Pool({ connectionString: server.url })
const steps = Array(5).fill(async ({ body }) => body.length)
const node = holdfast({ namespace: 'bench', jobs: postgres(pool), observe: [] })
const transfer = workflow(node, 'transfer', { concurrency: 64 }, async (input, { step }) => {
  for (const [index, work] of steps.entries()) await step(`step-${index}`, () => work(input))
})
await node.start()
const dbos = await dbosWorkflow(server.url, 30, steps)
await pool.query('create table bare (id bigserial primary key, body text)')
async function bare({ body }) {
  for (let count = 0; count < steps.length + 2; count += 1)
    await pool.query({ name: 'bare', text: 'insert into bare (body) values ($1)', values: [body] })
}

const contestants = { Holdfast: transfer.run, DBOS: dbos.run, 'Seven inserts': bare }
const rounds = []
for (const endMs = performance.now() + seconds * 1_000; performance.now() < endMs;) {
  const round = {}
  for (const [name, run] of Object.entries(contestants)) {
    const [startedMs, usage] = [performance.now(), process.cpuUsage()]
    statements = 0
    for (let count = 0; count < runsPerRound; count += 1) await run({ body: 'x'.repeat(100) })
    const { user, system } = process.cpuUsage(usage)
    round[name] = { ms: performance.now() - startedMs, cpuMs: (user + system) / 1_000, statements }
  }
  rounds.push(round)
}

const warm = rounds.slice(rounds.length / 3)
const perRun = (name, key) => median(warm.map((round) => round[name][key])) / runsPerRound
for (const name of Object.keys(contestants)) {
  const shown = (key) => perRun(name, key).toFixed(1)
  const ratio = (perRun('DBOS', 'ms') / perRun(name, 'ms')).toFixed(2)
  console.log(
    `${name}: ${ratio}× DBOS; ${shown('ms')} ms, ${shown('statements')} statements, ${shown('cpuMs')} ms of the client's processor`,
  )
}
await Promise.all([node.stop(), dbos.close()])
await pool.end()
await server.stop()
