/** Rescheduling, retention, bulk methods, `watchAll`, `workers` and `history`, with the worker in another node. */
import { job, workflow } from 'holdfast/jobs'
import { aborted, dayMs, fail, idsOf, latch, range } from '../helpers.ts'
import type { Cases } from './fixture.ts'

const items = (count: number, options: object = {}) =>
  range(count).map((input) => ({ input, ...options }))

export const adminCases: Cases = {
  async 'history has the counts of a worker that has stopped'({ node, another, expect }) {
    const worker = await another()
    job(worker, 'mail').consume((input) => input === 0 && fail(), { attemptsMax: 1 })
    await worker.start()
    const mail = job(node, 'mail')
    await Promise.all(range(3).map((input) => mail.run(input)))
    await worker.stop()
    for (const period of ['hour', 'day', 'week'] as const) {
      const points = await mail.history({ period })
      const total = (count) => points.reduce((sum, point) => sum + point[count], 0)
      expect(['started', 'completed', 'failed', 'failedAttempts'].map(total)).toEqual([3, 2, 1, 1])
    }
  },

  async 'reschedule changes the time, priority and input of a job that has not started'(store) {
    const { expect } = store
    const secrets = ['a secret of at least thirty-two characters']
    const mail = job(await store.another({ secrets }), 'mail')
    await mail.beginAll(['a', 'b', 'c'].map((id) => ({ id, input: id })))
    const { id } = await mail.begin('d', { debounce: { key: 'd', delayMs: dayMs } })
    const dueAtMs = Date.now() + dayMs
    expect(await mail.reschedule('a', { dueAtMs })).toBe(true)
    expect(await mail.reschedule('c', { priority: 5 })).toBe(true)
    expect(await mail.reschedule(id, { delayMs: 0, input: 'edited' })).toBe(true)
    expect(await mail.reschedule('unknown', { delayMs: 0 })).toBe(false)
    const seen = []
    const worker = await store.another({ secrets })
    job(worker, 'mail').consume((input) => void seen.push(input))
    await worker.start()
    await mail.wait(id)
    expect(seen).toEqual(['c', 'b', 'edited'])
    expect(await mail.find('a')).toMatchObject({ status: 'delayed', dueAtMs, input: 'a' })
    expect(await mail.reschedule('b', { delayMs: 0 })).toBe(false)
    expect(await mail.rescheduleAll({ status: 'delayed' }, { delayMs: 0 })).toBe(1)
    expect((await mail.wait('a')).status).toBe('completed')
  },

  async 'reschedule drops the progress only with a new input'({ node, expect }) {
    const scan = job(node, 'scan')
    scan.consume(async (_, { dueAtMs, createdAtMs, lastProgress, progress, runLater }) => {
      if (dueAtMs > createdAtMs) return lastProgress ?? 0
      await progress(500)
      return runLater(dayMs)
    })
    await node.start()
    const resumesAt = async (changes) => {
      const { id } = await scan.begin('old')
      await expect
        .poll(() => scan.find(id), { timeout: 15_000 })
        .toMatchObject({ status: 'delayed' })
      await scan.reschedule(id, { delayMs: 50, ...changes })
      return (await scan.wait(id)).result
    }
    expect([await resumesAt({}), await resumesAt({ input: 'new' })]).toEqual([500, 0])
  },

  async 'with retainMs 0, run and watchAll get every end, and failures are kept apart'(store) {
    const { node, expect } = store
    const options = { retainMs: 0, retainFailedMs: dayMs }
    const worker = await store.another()
    job(worker, 'mail', options).consume((input) => (input === 0 ? fail() : input), {
      concurrency: 8,
      attemptsMax: 1,
    })
    await worker.start()
    const mail = job(node, 'mail', options)
    await node.start()
    const watched = new Set()
    const watching = (async () => {
      for await (const { input } of mail.watchAll()) if (watched.add(input).size === 60) return
    })()
    const ends = await Promise.all(range(60).map((input) => mail.run(input)))
    expect(ends.map(({ result }) => result)).toEqual([undefined, ...range(60).slice(1)])
    await watching
    const [{ id }] = await store.transaction([7], (tx, input) => mail.beginIn(tx, input))
    expect(await mail.wait(id)).toEqual({ status: 'completed', result: 7 })
    expect(await idsOf(mail.list())).toHaveLength(1)
    await expect.poll(mail.stats, { timeout: 15_000 }).toMatchObject({ completed: 0, failed: 1 })
  },

  async 'retainedMax keeps the newest of each status'({ node, expect }) {
    const mail = job(node, 'mail', { retainedMax: 3, retainedFailedMax: 2 })
    mail.consume((input) => (input < 4 ? fail() : input), { attemptsMax: 1 })
    await node.start()
    for (const input of range(10)) await mail.run(input, { id: `${input}` })
    await expect
      .poll(() => idsOf(mail.list()), { timeout: 15_000 })
      .toEqual(['9', '8', '7', '3', '2'])
  },

  async 'the bulk methods change what the filter selects, and give the count'({ node, expect }) {
    const mail = job(node, 'mail')
    const tags = { kind: 'scan' }
    await mail.beginAll([
      ...items(450, { tags }),
      ...items(5, { tags, delayMs: dayMs }),
      ...items(3),
    ])
    expect(await mail.discardAll()).toBe(0)
    expect(await mail.cancelAll({ tags })).toBe(455)
    expect(await mail.retryAll()).toBe(0)
    expect(await mail.retryAll({ status: 'cancelled', limit: 250 })).toBe(250)
    expect(await mail.discardAll({ tags })).toBe(205)
    expect(await mail.stats()).toMatchObject({ waiting: 253, delayed: 0, cancelled: 0 })
  },

  async 'a workflow has unique keys and bulk methods'({ node, expect }) {
    const order = workflow(node, 'order', {}, (_, flow) => flow.waitForSignal('go'))
    await node.start()
    const first = await order.begin(1, { unique: { key: 'k' } })
    await expect.poll(async () => (await order.find(first.id)).steps).toHaveLength(1)
    expect(await order.begin(2, { unique: { key: 'k' } })).toEqual({ id: first.id, isNew: false })
    const next = await order.begin(3, {
      unique: { key: 'k', until: 'started' },
      dueAtMs: Date.now() + dayMs,
    })
    expect(next.isNew).toBe(true)
    expect(await order.cancelAll()).toBe(2)
    expect(await order.wait(first.id)).toEqual({ status: 'cancelled' })
    expect(await order.discardAll()).toBe(2)
  },

  async 'watchAll yields progress, and goes on from a cursor'(store) {
    const { node, expect } = store
    const worker = await store.another()
    const seen = latch()
    job(worker, 'mail').consume(async (input, { progress }) => {
      await progress(50)
      await seen.opened
      return input
    })
    await worker.start()
    const mail = job(node, 'mail')
    const changes = mail.watchAll()[Symbol.asyncIterator]()
    await mail.begin(1, { id: 'one' })
    expect((await changes.next()).value).toMatchObject({
      id: 'one',
      status: 'running',
      attempt: 1,
      progress: 50,
    })
    seen.open()
    const { cursor, ...ended } = (await changes.next()).value
    expect(ended).toMatchObject({ id: 'one', status: 'completed', input: 1, result: 1 })
    await changes.return()
    await mail.run(2, { id: 'two' })
    for await (const change of mail.watchAll({ after: cursor })) {
      expect(change).toMatchObject({ id: 'two', status: 'completed' })
      break
    }
  },

  async 'workers lists each live worker with its jobs, and an attempt names its process'(store) {
    const { node, expect } = store
    const mail = job(node, 'mail')
    expect(await mail.workers()).toEqual([])
    const other = await store.another({ process: 'wörker@1' })
    const worker = job(other, 'mail').consume((input, { signal }) => input && aborted(signal), {
      concurrency: 3,
    })
    await other.start()
    await mail.run(0, { id: 'done' })
    await mail.begin(1, { id: 'long' })
    await expect
      .poll(mail.workers)
      .toMatchObject([{ process: 'wörker@1', concurrency: 3, inFlight: 1, jobIds: ['long'] }])
    for (const id of ['done', 'long']) expect((await mail.find(id)).process).toBe('w_rker_1')
    worker.resize(5)
    await expect.poll(mail.workers).toMatchObject([{ concurrency: 5 }])
    await worker.stop({ drainMs: 0 })
    expect(await mail.workers()).toEqual([])
  },
}
