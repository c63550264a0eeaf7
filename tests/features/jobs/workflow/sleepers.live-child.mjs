// Puts more and more runs to sleep. After each round it prints its heap, and its calls of the store while it is idle.
import { setTimeout } from 'node:timers/promises'
import { workflow } from 'holdfast/jobs'
import { connect } from './engines.mjs'

const [engine, url, ...totals] = process.argv.slice(2)
const { node, close } = await connect(engine, url)
const store = await node.port('jobs')
let calls = 0
for (const method of ['exchange', 'get', 'journal', 'list', 'counts']) {
  const original = store[method]
  store[method] = (...values) => {
    calls += 1
    return original.apply(store, values)
  }
}
let started = 0
const sleeper = workflow(node, 'sleeper', { concurrency: 1_000 }, async (_, flow) => {
  started += 1
  await flow.sleep('nap', 30 * 86_400_000)
})
await node.start()

let begun = 0
for (const total of totals.map(Number)) {
  while (begun < total) {
    const count = Math.min(2_000, total - begun)
    await sleeper.beginAll(Array.from({ length: count }, () => ({ input: null })))
    begun += count
    while (started < begun - 2_000) await setTimeout(5)
  }
  while (started < total || (await sleeper.stats()).inFlight > 0) await setTimeout(500)
  await setTimeout(1_500)
  const before = calls
  await setTimeout(5_000)
  const idleCalls = calls - before
  globalThis.gc()
  const { running } = await sleeper.stats()
  process.stdout.write(
    `${JSON.stringify({ running, idleCalls, heapBytes: process.memoryUsage().heapUsed })}\n`,
  )
}
await close()
