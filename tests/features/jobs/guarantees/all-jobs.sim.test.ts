import { allJobs, job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { idsOf } from './helpers.ts'
import { gapsOf, test } from './virtual-time.ts'

const invalid = { outcome: 'invalid' }

test('allJobs reads names that another process defines', async ({ node, deploy, pass }) => {
  const all = allJobs(node)
  expect([await all.names(), await all.count()]).toEqual([[], 0])
  const { app } = await deploy((own) => [
    job(own, 'mail'),
    workflow(own, 'order', {}, async () => {}),
  ])
  for (const [id, gapMs] of Object.entries({ a: 70_000, b: 5, c: 70_000, d: 5 })) {
    await Promise.all(app.map((one) => one.begin(id, { id, tags: { id }, delayMs: 1e9 })))
    await pass(gapMs)
  }
  await app[0].cancel('a')
  const seen = []
  for (let page = 0, after: string; page < 9; page += 1) {
    for await (const { id, cursor } of all.list({ limit: 1, after })) {
      seen.push(id)
      after = cursor
    }
    await app[0].begin('new', { delayMs: 1e9 })
  }
  expect(seen.join('')).toBe('ddccbbaa')
  expect(await all.count({ kind: 'workflow', limit: 1, offset: 1 })).toBe(4)
  expect(await all.count({ tags: { id: 'a' }, name: ['mail', 'unknown'] })).toBe(1)
  expect(await all.count({ status: [] })).toBe(0)
  expect(await all.find('a', { name: 'order' })).toMatchObject({ kind: 'workflow', input: 'a' })
  expect(await all.find('')).toBeUndefined()
  await expect(all.find('a')).rejects.toMatchObject({ details: { names: ['mail', 'order'] } })
  for (const filter of [{ tag: {} }, { offset: -1 }, { after: '5:a' }])
    await expect(idsOf(all.list(filter))).rejects.toMatchObject(invalid)
  const page = { order: 'oldest', offset: 1, limit: 2 } as const
  expect(await idsOf(app[0].list(page))).toEqual(['c', 'd'])
  expect(await idsOf(app[0].list({ ...page, orderBy: 'created' }))).toEqual(['b', 'c'])
})

test('a handler pauses its name in every process', async ({ node, deploy, pass, nowMs }) => {
  const starts = []
  const { kill } = await deploy((own) => {
    const mail = job(own, 'mail')
    mail.consume(async () => {
      starts.push(nowMs())
      await mail.pause({ forMs: 12_300 })
      await mail.pause({ forMs: 10 })
    })
  })
  await job(node, 'mail').beginAll([{ input: 1 }, { input: 2 }])
  await pass(1_000)
  kill()
  await deploy((own) => job(own, 'mail').consume(() => void starts.push(nowMs())))
  await pass(20_000)
  expect(gapsOf(starts)[0]).toBeGreaterThanOrEqual(12_300)
  expect(gapsOf(starts)[0]).toBeLessThan(12_500)
})

test('a timed pause never lifts one without an end', async ({ node, pass }) => {
  const order = workflow(node, 'order', {}, async () => {})
  await order.pause({ forMs: 1_000 })
  await order.pause()
  await order.pause({ forMs: 1_000 })
  expect(await order.stats()).not.toHaveProperty('pausedUntilMs')
  await order.begin(0)
  await pass(10_000)
  expect(await order.stats()).toMatchObject({ isPaused: true, waiting: 1 })
  for (const options of [5, { forMs: undefined }, { forMs: Number.NaN }])
    await expect(order.pause(options)).rejects.toMatchObject(invalid)
})
