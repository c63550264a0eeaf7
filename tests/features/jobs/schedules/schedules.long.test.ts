/** What 100,000 schedules cost a process that has nothing to do. */
import { setTimeout } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { job, schedules } from 'holdfast/jobs'
import * as servers from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test } from 'vitest'
import { connect, engines } from '../workflow/engines.mjs'

const engineSuite = servers.engineSuiteWith(describe, { controlled: true })
setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc')

async function opened(engine, url) {
  const { node, close } = await connect(engine, url)
  return { node, close, digests: schedules(node, 'digest', { to: job(node, 'digest') }) }
}

async function fill(engine, url, count) {
  const { digests, close } = await opened(engine, url)
  let next = 0
  async function setOn() {
    while (next < count) await digests.set(`user-${next++}`, { everyMs: 86_400_000, input: next })
  }
  await Promise.all(Array.from({ length: 200 }, setOn)).finally(close)
}

async function idleCost(engine, url) {
  const { node, close } = await opened(engine, url)
  const records = await node.port('records')
  let calls = 0
  for (const method of ['get', 'put', 'take', 'list']) {
    const own = records[method]
    records[method] = (...values) => {
      calls += 1
      return own(...values)
    }
  }
  await node.start()
  await setTimeout(5_000)
  collectGarbage()
  const heapMb = process.memoryUsage().heapUsed / 1e6
  await close()
  return { calls, heapMb }
}

for (const engine of ['postgres', 'redis']) {
  engineSuite(engines[engine].needs, `schedules on ${engine}:`, () => {
    test('100,000 cost no more memory or idle queries than ten', async () => {
      const server = await engines[engine].start(servers)
      onTestFinished(() => server.stop())
      await fill(engine, server.url, 10)
      const few = await idleCost(engine, server.url)
      await fill(engine, server.url, 100_000)
      const many = await idleCost(engine, server.url)
      process.stdout.write(`${engine}: ${JSON.stringify({ few, many })}\n`)
      expect(many.calls).toBeLessThanOrEqual(few.calls + 1)
      expect(many.heapMb).toBeLessThan(few.heapMb + 3)
    })
  })
}
