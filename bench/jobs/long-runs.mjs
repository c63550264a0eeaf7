/**
 * Signals to suspended runs with 400 steps behind them, beside runs with 40, on Postgres. Each run gets a signal in turn, and
 * answers it with a step. A figure is the median of alternating rounds, after one that warms up. With `--runs 600` the long runs
 * exceed the cache of executions. With `node --expose-gc` it also prints the heap that a suspended run uses.
 *
 *   npm run build && node bench/jobs/long-runs.mjs [--runs 200] [--rounds 5]
 */
import process from 'node:process'
import { parseArgs } from 'node:util'
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { workflow } from 'holdfast/jobs'
import { postgresServer } from 'holdfast/testing/engines'
import { record } from '../headline/results.mjs'
import { median } from '../queue/workloads.mjs'

const text = (value) => ({ type: 'string', default: value })
const { values } = parseArgs({ options: { runs: text('200'), rounds: text('5') } })
const [runs, rounds] = [Number(values.runs), Number(values.rounds)]
const server = await postgresServer()
const node = holdfast({ namespace: 'bench', jobs: postgres(server.url), observe: [] })

let onStep = () => {}
let replays = 0
const agent = workflow(node, 'agent', { concurrency: 64 }, async (steps, flow) => {
  replays += 1
  for (let step = 1; step < steps; step += 1) await flow.step('think', () => 'x'.repeat(200))
  for (;;) {
    await flow.step('reply', () => onStep())
    await flow.waitForSignal('prompt')
  }
})
await node.start()

/** Calls `send` for each run from 16 senders. @returns the replies per second, once all runs are suspended again. */
async function replyRate(steps, send) {
  const startedMs = performance.now()
  let [sent, replied] = [0, 0]
  const allReplied = new Promise((resolve) => {
    onStep = () => void (++replied === runs && resolve())
  })
  async function sendOn() {
    while (sent < runs) await send(`${steps}/${sent++}`)
  }
  await Promise.all([allReplied, ...Array.from({ length: 16 }, sendOn)])
  const rate = (runs * 1_000) / (performance.now() - startedMs)
  while ((await agent.workers()).some(({ inFlight }) => inFlight > 0));
  return rate
}

function heapBytes() {
  globalThis.gc?.()
  return process.memoryUsage().heapUsed
}

const sizes = [400, 40].map((steps) => ({ steps, rates: [], replays: 0 }))
for (const size of sizes.toReversed()) {
  const beforeBytes = heapBytes()
  await replyRate(size.steps, (id) => agent.begin(size.steps, { id }))
  size.heapKb = Math.round((heapBytes() - beforeBytes) / runs / 1_000)
}
for (let round = 0; round <= rounds; round += 1) {
  for (const size of sizes) {
    replays = 0
    const rate = await replyRate(size.steps, (id) => agent.signal(id, 'prompt', round))
    if (round === 0) continue
    size.rates.push(rate)
    size.replays += replays
  }
}

const metric = `Signals to ${runs} long runs, Postgres`
for (const size of sizes) {
  const [contestant, value] = [`${size.steps} steps`, median(size.rates)]
  record({ metric, contestant, value })
  const heap = globalThis.gc ? `, ${size.heapKb} kB of heap for each run` : ''
  console.log(
    `${contestant}: ${Math.round(value)} signals/s, ${size.replays} replays for ${runs * rounds} signals${heap}`,
  )
}
console.log(`${metric}: ${(median(sizes[0].rates) / median(sizes[1].rates)).toFixed(2)}×`)
await node.stop()
await server.stop()
