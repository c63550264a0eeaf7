import { describe, expect } from 'vitest'
import { job, workflow } from '../../../../../src/api/jobs.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { readLastHour } from '../../../../../src/features/jobs/core/history/reader.ts'
import { fail, quickly, range } from '../../guarantees/helpers.ts'
import { hang, test } from '../../guarantees/virtual-time.ts'

const hourMs = 3_600_000
const counts = ['started', 'completed', 'failed', 'cancelled', 'failedAttempts']
const totalsOf = (points) =>
  Object.fromEntries(counts.map((one) => [one, points.reduce((sum, point) => sum + point[one], 0)]))

/** Calls `intercept(send, buckets)` in place of each write of the history. */
async function onAdd(node, intercept) {
  const { admin } = await node.port('jobs')
  const { addHistory } = admin
  admin.addHistory = (buckets) => intercept(() => addHistory(buckets), buckets)
}

test('counts what other processes do, without retained jobs', async ({ node, deploy, pass }) => {
  const options = { retainMs: 0 }
  const mail = job(node, 'mail', options)
  await mail.beginAll(['good', 'good', 'bad', 'flaky'].map((input) => ({ input })))
  await mail.cancel((await mail.begin('late', { delayMs: hourMs })).id)
  await pass(30_000)
  const { kill } = await deploy((own) =>
    job(own, 'mail', options).consume(
      (input, { attempt }) => (input === 'bad' || (input === 'flaky' && attempt === 1)) && fail(),
      { ...quickly, attemptsMax: 2, concurrency: 4 },
    ),
  )
  await pass(11_000)
  kill()
  const points = await mail.history()
  const expected = { started: 6, completed: 3, failed: 1, cancelled: 1, failedAttempts: 3 }
  expect(totalsOf(points)).toEqual(expected)
  const [busy] = points.filter(({ started }) => started > 0)
  // Four first attempts have waited for 30 seconds, and two retries hardly at all.
  expect([busy.waitMeanMs, busy.waitMaxMs].map((ms) => Math.round(ms / 1_000))).toEqual([20, 30])
})

test('counts a crash as a failed attempt', async ({ node, deploy, pass }) => {
  const mail = job(node, 'mail')
  const { kill } = await deploy((own) => job(own, 'mail').consume(hang, { ttlMs: 1_000 }))
  const { id } = await mail.begin(0)
  await pass(11_000)
  kill()
  mail.consume(() => {})
  await mail.wait(id)
  expect(totalsOf(await mail.history())).toMatchObject({ started: 2, failedAttempts: 1 })
})

test('counts runs and their failed steps, and no sleep as waiting', async ({ node }) => {
  const order = workflow(node, 'order', {}, async (_input, flow) => {
    await flow.sleep('pause', 600_000)
    await flow.step('charge', fail, { attemptsMax: 1 })
  })
  await order.run(0)
  const points = await order.history()
  expect(totalsOf(points)).toMatchObject({ started: 2, failed: 1, failedAttempts: 1 })
  expect(Math.max(...points.map(({ waitMaxMs }) => waitMaxMs))).toBeLessThan(6_000)
})

test('each period has evenly spaced points up to now', async ({ node, deploy, pass, nowMs }) => {
  const mail = job(node, 'mail')
  for (const pauseMs of [48 * hourMs, 2 * hourMs, 0]) {
    const worker = await deploy((own) => job(own, 'mail').consume(() => {}))
    await mail.run(0)
    await worker.node.stop()
    await pass(pauseMs)
  }
  for (const [period, length, stepMs, completed] of [
    ['hour', 60, 60_000, 1],
    ['day', 96, 900_000, 2],
    ['week', 168, hourMs, 3],
  ] as const) {
    const points = await mail.history({ period })
    const lastMs = nowMs() - (nowMs() % stepMs)
    expect(points.map(({ atMs }) => atMs)).toEqual(
      range(length).map((at) => lastMs - (length - 1 - at) * stepMs),
    )
    expect(totalsOf(points).completed).toBe(completed)
  }
  await expect(mail.history({ period: 'month' })).rejects.toThrow('period of history()')
})

describe('writes', () => {
  test('all names share one, and an idle node makes none', async ({ node, pass, nowMs }) => {
    let writes = 0
    await onAdd(node, (send) => {
      writes += 1
      return send()
    })
    const names = range(20).map((at) => job(node, `name-${at}`))
    for (const one of names) one.consume(() => {})
    await Promise.all(names.map((one) => one.run(0)))
    expect(writes).toBe(0)
    await pass(120_000)
    expect(writes).toBe(1)
    const byName = await readLastHour((await node.port('jobs')).admin, nowMs())
    expect([...byName.values()].map((one) => totalsOf(one).completed)).toEqual(names.map(() => 1))
  })

  test('a process that stops makes one if it has cancelled, and none if it has only begun', async ({
    node,
    deploy,
  }) => {
    let writes = 0
    for (const [method, values, expected] of [
      ['begin', [0, { id: 'a' }], 0],
      ['cancel', ['a'], 1],
    ] as const) {
      const short = await deploy((own) => [job(own, 'mail'), job(own, 'other')])
      await onAdd(short.node, (send) => {
        writes += 1
        return send()
      })
      await short.app[0][method](...values)
      await short.node.stop()
      expect(writes).toBe(expected)
    }
    expect(totalsOf(await job(node, 'mail').history()).cancelled).toBe(1)
  })

  test('one that was not applied is repeated, in its own minute', async (fixture) => {
    const { node, pass, events } = fixture
    let isDown = true
    await onAdd(node, (send) => (isDown ? Promise.reject(new UnavailableError('down')) : send()))
    const mail = job(node, 'mail')
    mail.consume(() => {})
    await mail.run(0)
    await pass(300_000)
    await mail.run(0)
    isDown = false
    const completed = (await mail.history()).map((point) => point.completed)
    expect(completed.filter((count) => count > 0)).toEqual([1, 1])
    expect(events('jobHistoryNotStored')).toMatchObject([{ error: expect.stringMatching('down') }])
    expect(events('jobHistoryLost')).toEqual([])
  })

  test('one with an unknown outcome is reported and not repeated', async (fixture) => {
    const { node, pass, events } = fixture
    await onAdd(node, (send) => send().then(() => Promise.reject(new OutcomeUnknownError('lost'))))
    const mail = job(node, 'mail')
    mail.consume(() => {})
    await mail.run(0)
    await pass(60_000)
    expect(totalsOf(await mail.history()).completed).toBe(1)
    expect(events('jobHistoryLost')).toHaveLength(1)
  })

  test('one that hangs delays a stop by two seconds', async ({ deploy, nowMs, events }) => {
    const { node, app: mail } = await deploy((own) => job(own, 'mail'))
    await onAdd(node, hang)
    await mail.cancel((await mail.begin(0)).id)
    const fromMs = nowMs()
    await node.stop()
    expect(Math.round((nowMs() - fromMs) / 1_000)).toBe(2)
    expect(events('jobHistoryLost')).toHaveLength(1)
  })
})
