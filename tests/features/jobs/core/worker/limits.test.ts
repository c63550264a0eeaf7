import { describe, expect, it } from 'vitest'
import {
  fixedWindow,
  leakyBucket,
  slidingWindow,
  tokenBucket,
} from '../../../../../src/core/resilience/limiter/rate.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { admit } from '../../../../../src/features/jobs/core/worker/limits.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'

const pass = (node, ms) => sleep(node.runtime.timers, ms)
const jobsOf = (group, length) => Array.from({ length }, (_, input) => ({ input, group }))
const test = (name, body) => it(name, withNode(body, { observe: [] }))

/** Four workers of one name. @returns the starts, and the most that ran at once, in all and by group. */
async function work({ node, another }, options, jobs, durationMs) {
  const nodes = [another(), another(), another(), another()]
  const [running, peak, starts] = [{}, {}, []]
  for (const one of nodes) {
    job(one, 'export', options).consume(
      async (_, { group = '' }) => {
        starts.push({ group, atMs: node.runtime.clock.monotonicMs() })
        for (const key of ['all', group]) {
          running[key] = (running[key] ?? 0) + 1
          peak[key] = Math.max(peak[key] ?? 0, running[key])
        }
        await pass(node, durationMs)
        for (const key of ['all', group]) running[key] -= 1
      },
      { concurrency: 4 },
    )
  }
  const ids = await job(node, 'export').beginAll(jobs)
  await Promise.all(nodes.map((one) => one.start()))
  await Promise.all(ids.map(({ id }) => job(node, 'export').wait(id)))
  await Promise.all(nodes.map((one) => one.stop()))
  return { most: peak, starts }
}

describe('limits across processes', () => {
  test('holds permits for the name and for each group', async (fixture) => {
    const jobs = [...jobsOf('a', 12), ...jobsOf('b', 12), ...jobsOf('c', 12)]
    const { most: peak } = await work(fixture, { permits: 5, groups: { permits: 2 } }, jobs, 300)
    expect(peak).toEqual({ all: 5, a: 2, b: 2, c: 2 })
  })

  test('holds the rate of each group, and one group does not slow another', async (fixture) => {
    const rate = tokenBucket({ count: 2, everyMs: 1_000 })
    const { starts } = await work(
      fixture,
      { groups: { rate } },
      [...jobsOf('a', 8), ...jobsOf('b', 2)],
      1,
    )
    const times = (name) =>
      starts.filter(({ group }) => group === name).map(({ atMs }) => atMs - starts[0].atMs)
    expect(times('b').at(-1)).toBeLessThan(200)
    expect(times('a').at(-1)).toBeGreaterThan(2_900)
    expect(times('a').at(-1)).toBeLessThan(3_300)
  })

  test('finds a free group behind hundreds that are at their limit', async ({ node }) => {
    const exporting = job(node, 'export', {
      groups: { rate: leakyBucket({ count: 1, everyMs: 3_600_000 }) },
    })
    exporting.consume(() => {}, { concurrency: 50 })
    await exporting.beginAll(
      Array.from({ length: 600 }, (_, input) => ({ input, group: `${input % 300}` })),
    )
    await node.start()
    await pass(node, 900)
    const beganMs = node.runtime.clock.monotonicMs()
    await exporting.run(0, { group: '55a' })
    expect(node.runtime.clock.monotonicMs() - beganMs).toBeLessThan(300)
    expect(await exporting.stats()).toMatchObject({ completed: 301, waiting: 300 })
  })

  test("delays a tenant's job by one round, whatever the backlog of another", async ({ node }) => {
    const order = []
    const exporting = job(node, 'export')
    exporting.consume((_, { group }) => pass(node, 100).then(() => void order.push(group)), {
      concurrency: 2,
    })
    await exporting.beginAll(jobsOf('large', 300))
    await node.start()
    await pass(node, 550)
    const before = order.length
    await exporting.run(0, { group: 'small' })
    expect(order.indexOf('small') - before).toBeLessThanOrEqual(3)
  })
})

it.each([
  [tokenBucket({ count: 10, everyMs: 1_000, burst: 3 }), 3, 32],
  [leakyBucket({ count: 10, everyMs: 1_000 }), 1, 30],
  [fixedWindow({ count: 10, everyMs: 1_000 }), 10, 30],
  [slidingWindow({ count: 10, everyMs: 1_000 }), 10, 28],
])('admits what $rate allows, and says when to ask again', (rate, atOnce, inThreeSeconds) => {
  const groups = [{ group: '', waiting: 100, running: 0, rate: undefined }]
  const counts = []
  for (let nowMs = 1_000_000, state = ''; nowMs < 1_003_000;) {
    const admission = admit(
      { rate },
      { gate: 0, nowMs, running: 0, rate: state, groups },
      nowMs,
      100,
    )
    if (admission.shares.length === 0) nowMs += admission.retryInMs
    else [state, counts[counts.length]] = [admission.rate, admission.shares[0].count]
  }
  expect([counts[0], counts.reduce((sum, count) => sum + count)]).toEqual([atOnce, inThreeSeconds])
})
