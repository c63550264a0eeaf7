/** When a node trims ended jobs, keeps expired ones and stores its history. */
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { down, fail, idsOf, range, spy } from '../helpers.ts'
import { between, expectBackoff } from '../matchers.ts'
import { gapsOf, test } from '../virtual-time.ts'
import { cancelNew } from './helpers.ts'

describe('retention', () => {
  test('trims only the statuses that have a limit, until nothing is left', async ({
    node,
    pass,
    nowMs,
  }) => {
    const mail = job(node, 'j', { retainedFailedMax: 1 })
    mail.consume((isBad) => isBad && fail(), { attemptsMax: 1 })
    const times = []
    const trims = spy((await node.port('jobs')).admin, 'trim', async () => times.push(nowMs()) < 3)
    await mail.run(false)
    await mail.run(true)
    const endedMs = nowMs()
    await pass(2_000)
    expect(trims.map(([, status]) => status)).toEqual(['failed', 'failed', 'failed'])
    expect(times.at(-1) - endedMs).toBeLessThan(1_000)
  })

  for (const tookMs of [100, 1_000]) {
    test(`leaves the store idle for most of the time if a trim takes ${tookMs} ms`, async ({
      node,
      pass,
      nowMs,
    }) => {
      const mail = job(node, 'j', { retainedMax: 1 })
      const times = []
      spy((await node.port('jobs')).admin, 'trim', async () => {
        if (times.push(nowMs()) === 1)
          await Promise.all([pass(tookMs), cancelNew(mail), cancelNew(mail)])
        return false
      })
      await cancelNew(mail)
      await pass(31 * tookMs)
      expect(gapsOf(times)).toEqual([between(3 * tookMs, 30 * tookMs)])
    })
  }

  test('trims a trickle of ends within about a second, and a burst sooner', async ({
    node,
    pass,
  }) => {
    const mail = job(node, 'j', { retainedMax: 100 })
    async function retainedAfter(ends, passMs) {
      await Promise.all(range(ends).map(() => cancelNew(mail)))
      await pass(passMs)
      return (await idsOf(mail.list())).length
    }
    expect(await retainedAfter(101, 250)).toBe(100)
    expect(await retainedAfter(1, 200)).toBe(101)
    expect(await retainedAfter(0, 1_000)).toBe(100)
    expect(await retainedAfter(30, 250)).toBe(100)
  })

  test('trims when the node stops, for a few seconds at most', async ({
    node,
    deploy,
    pass,
    nowMs,
    events,
  }) => {
    const define = (own) => job(own, 'j', { retainedMax: 1 })
    const first = await deploy(define)
    await first.app.beginAll([...'ab'].map((id) => ({ id, input: 0 })))
    await first.app.cancelAll()
    await first.node.stop()
    expect(await idsOf(job(node, 'j').list())).toEqual(['b'])
    const second = await deploy(define)
    const trims = spy((await second.node.port('jobs')).admin, 'trim', () => pass(8_000).then(down))
    await cancelNew(second.app)
    const fromMs = nowMs()
    await second.node.stop()
    expect(nowMs() - fromMs).toEqual(between(500, 5_000))
    await pass(10_000)
    expect(trims.length).toBe(1)
    expect(events('jobRetentionFailed')).toEqual([])
  })

  test('keeps expired jobs for waiters with backoff, and warns once in each outage', async ({
    node,
    pass,
    nowMs,
    events,
  }) => {
    const mail = job(node, 'j')
    await mail.begin(0, { id: 'a' })
    const times = []
    spy((await node.port('jobs')).admin, 'keepExpired', (send) =>
      [9, 11].includes(times.push(nowMs())) ? send() : down(),
    )
    const waits = [mail.wait('a'), mail.wait('a')]
    for (let second = 0; second < 180 && times.length < 11; second++) await pass(1_000)
    await mail.cancel('a')
    await Promise.all(waits)
    await pass(70_000)
    // The ninth call succeeds, and keeps the jobs for a minute. None follows the last waiter.
    const gapsMs = gapsOf(times)
    expectBackoff(gapsMs.slice(0, 8), { firstMaxMs: 500, longestMs: [1_000, 15_000] })
    expect(gapsMs.slice(8)).toEqual([between(10_000, 55_000), between(1, 500)])
    expect(events('jobRetentionFailed')).toMatchObject(
      Array(2).fill({ kind: 'job', name: 'j', errorOutcome: 'not-applied' }),
    )
  })
})

describe('history', () => {
  for (const [title, failures, lost] of [
    ['fails until the stop', Infinity, 1],
    ['recovers before the stop', 1, 0],
  ]) {
    test(`reports a loss only if its store ${title}: ${lost}`, async (fixture) => {
      const { deploy, pass, events } = fixture
      const { node, app } = await deploy((own) => job(own, 'j'))
      const adds = spy((await node.port('jobs')).admin, 'addHistory', (send) =>
        adds.length <= failures ? down() : send(),
      )
      await cancelNew(app)
      await pass(25_000)
      const points = await job(fixture.node, 'j').history()
      expect(points.reduce((sum, { cancelled }) => sum + cancelled, 0)).toBe(1 - lost)
      await node.stop()
      expect(events('jobHistoryNotStored')).toHaveLength(1)
      expect(events('jobHistoryLost')).toMatchObject(
        Array(lost).fill({ error: 'the node stopped before they were stored' }),
      )
    })
  }

  test('warns again in a second outage', async ({ node, events }) => {
    const mail = job(node, 'j')
    const adds = spy((await node.port('jobs')).admin, 'addHistory', (send) =>
      adds.length % 2 ? down() : send(),
    )
    for (const _ of range(4)) await cancelNew(mail).then(() => mail.history())
    expect(events('jobHistoryNotStored')).toHaveLength(2)
  })

  test('has one write in flight, and includes it in a read', async ({ node, pass }) => {
    const mail = job(node, 'j')
    const adds = spy((await node.port('jobs')).admin, 'addHistory', (send) => pass(500).then(send))
    const read = async () =>
      (await mail.history()).reduce((sum, { cancelled }) => sum + cancelled, 0)
    await cancelNew(mail)
    const early = [read(), read()]
    await pass(50)
    await cancelNew(mail)
    const late = [read(), read()]
    await pass(50)
    expect(adds).toHaveLength(1)
    expect((await Promise.all(early)).map((count) => count > 0)).toEqual([true, true])
    expect(await Promise.all(late)).toEqual([2, 2])
  })

  test('ignores a stored interval outside its period', async ({ node }) => {
    const mail = job(node, 'j')
    await cancelNew(mail)
    spy((await node.port('jobs')).admin, 'history', async (send) =>
      (await send()).map((bucket) => ({ ...bucket, startMs: 0 })),
    )
    for (const point of await mail.history())
      expect(point).toMatchObject({ cancelled: 0, waitMeanMs: 0 })
  })
})
