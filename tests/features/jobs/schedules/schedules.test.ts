import { expect, it } from 'vitest'
import { z } from 'zod'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { schedules } from '../../../../src/features/jobs/schedules/schedules.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const pass = (node, ms, signal) => sleep(node.runtime.timers, ms, { signal })
const test = (name, body) => it(name, withNode(body, { observe: [] }))

function define(node, runs, options = {}, durationMs = 0) {
  const digest = job(node, 'digest')
  digest.consume(
    async (input, { id, signal }) => {
      runs.push({ input, dueMs: Date.parse(id.split('@')[1]) })
      await pass(node, durationMs, signal)
    },
    { concurrency: 10 },
  )
  return schedules(node, 'digest', { to: digest, ...options })
}

test('a cron schedule without a time zone is told what to pass', async ({ node }) => {
  await expect(define(node, []).set('a', { cron: '0 8 * * *' })).rejects.toThrow("such as 'UTC'")
})

test('begins one job for each due time, in one of several processes, until it is deleted', async ({
  node,
  another,
}) => {
  const runs = []
  await using other = another()
  const [digests] = [define(node, runs), define(other, runs)]
  await Promise.all([node.start(), other.start()])
  await digests.set('a', { cron: '*/10 * * * * *', timeZone: 'Europe/Berlin', input: new Set([1]) })
  const { next } = await digests.find('a')
  await pass(node, next - node.runtime.clock.wallMs() + 25_000)
  expect([await digests.delete('a'), await digests.delete('a')]).toEqual([true, false])
  await pass(node, 20_000)
  expect(runs).toEqual(
    [0, 10_000, 20_000].map((ms) => ({ input: new Set([1]), dueMs: next.getTime() + ms })),
  )
})

test('keeps the next due time unless the timing changes', async ({ node }) => {
  const digests = define(node, [])
  await digests.set('a', { everyMs: 90_000, input: 1 })
  const { next } = await digests.find('a')
  await pass(node, 5_000)
  await digests.set('a', { everyMs: 90_000, input: 2 })
  await digests.set('b', { everyMs: 90_000 })
  const listed = []
  for await (const one of digests.list()) listed.push(one)
  expect(listed).toMatchObject([{ key: 'a', everyMs: 90_000, input: 2, next }, { key: 'b' }])
  await digests.set('a', { everyMs: 91_000 })
  expect((await digests.find('a')).next - next).toBeGreaterThanOrEqual(6_000)
})

for (const [missed, count] of Object.entries({ skip: 0, once: 1, all: 3 })) {
  test(`with missed: ${missed}, begins ${count} after downtime`, async ({ node }) => {
    const runs = []
    await define(node, runs, { missed }).set('a', { everyMs: 200_000 })
    await pass(node, 700_000)
    await node.start()
    await pass(node, 3_000)
    expect(runs).toHaveLength(count)
  })
}

test('with missed: all, catches up as fast as its jobs end', async ({ node }) => {
  const runs = []
  await define(node, runs, { missed: 'all' }, 20).set('a', { everyMs: 10_000 })
  await pass(node, 100_500)
  await node.start()
  await pass(node, 5_000)
  expect(runs).toHaveLength(10)
})

for (const [overlap, stats] of Object.entries({
  forbid: { running: 1 },
  allow: { running: 3 },
  replace: { running: 1, cancelled: 2 },
})) {
  test(`with overlap: ${overlap}`, async ({ node }) => {
    await define(node, [], { overlap }, 60_000).set('a', { everyMs: 2_000 })
    await node.start()
    await pass(node, 7_000)
    expect(await job(node, 'digest').stats()).toMatchObject({ cancelled: 0, ...stats })
    await node.stop({ drainMs: 0 })
  })
}

test('begins a due time once if the answers of the stores are lost', async ({ node }) => {
  const runs = []
  const store = await node.port('jobs')
  const { add } = store
  store.add = (...values) => {
    store.add = add
    return add(...values).then(() => Promise.reject(new Error('connection reset')))
  }
  await define(node, runs).set('a', { everyMs: 30_000 })
  await node.start()
  await pass(node, 65_000)
  expect(runs.map(({ dueMs }) => dueMs - runs[0].dueMs)).toEqual([0, 30_000])
})

test('asks the store no more for a thousand schedules than for one', async ({ node }) => {
  const digests = define(node, [])
  const records = await node.port('records')
  const { take } = records
  let takes = 0
  records.take = (...values) => {
    takes += 1
    return take(...values)
  }
  await Promise.all(
    Array.from({ length: 1_000 }, (_, key) => digests.set(`${key}`, { everyMs: 3_600_000 })),
  )
  await node.start()
  await pass(node, 65_000)
  expect(takes).toBeLessThanOrEqual(4)
})

test('refuses a wrong schedule, and stores nothing', async ({ node }) => {
  const digests = schedules(node, 'digest', { to: job(node, 'digest', { schema: z.number() }) })
  await expect(digests.set('a', { cron: '0 8 * * 1', input: 1 })).rejects.toThrow('timeZone')
  await expect(digests.set('a', { cron: '0 25 * * 1', timeZone: 'UTC', input: 1 })).rejects.toThrow(
    'hour',
  )
  await expect(digests.set('a', { input: 1 })).rejects.toThrow('neither')
  await expect(digests.set('a', { everyMs: 1_000, input: '1' })).rejects.toMatchObject({
    code: 'schema-mismatch',
  })
  expect(await digests.find('a')).toBeUndefined()
  expect(() => schedules(node, 'other', { to: 'digest' })).toThrow('job() or workflow()')
})
