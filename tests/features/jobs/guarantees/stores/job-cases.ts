/** What the store decides about a job after it was begun: its retries, end and retention, and what operators see. */
import { setTimeout } from 'node:timers/promises'
import { refuse } from 'holdfast'
import { job } from 'holdfast/jobs'
import { aborted, all, dayMs, fail, idsOf, latch, range } from '../helpers.ts'
import { type Cases, quietMs, type Store } from './fixture.ts'

const statuses = ['completed', 'failed', 'cancelled', 'running', 'waiting', 'delayed']

/** One job in each status, with the status as its id, in the order of `statuses`. */
async function oneOfEach({ node, expect }: Store, options = {}) {
  const mail = job(node, 'mail', options)
  const signals = []
  mail.consume(
    async (input, { signal }) => {
      if (input === 'failed') fail()
      if (input === 'running') await aborted(signals[signals.push(signal) - 1])
      return input
    },
    { attemptsMax: 1 },
  )
  await node.start()
  for (const [at, id] of statuses.entries()) {
    const delayMs = id === 'delayed' || id === 'cancelled' ? dayMs : 0
    await mail.begin(id, { id, delayMs, group: `g${at % 2}` })
    if (id === 'cancelled') await mail.cancel(id)
    await expect.poll(async () => (await mail.find(id)).status).toBe(id)
    await setTimeout(5)
  }
  return { mail, signals }
}

async function resultsOf(call: (id: string) => Promise<boolean>): Promise<string[]> {
  const accepted = []
  // The waiting job comes before the running one, whose end would start it.
  for (const id of ['unknown', ...statuses.toReversed()]) if (await call(id)) accepted.push(id)
  return accepted.sort()
}

export const jobCases: Cases = {
  async 'a refusal is not-applied only under the first lease'({ node, expect }) {
    const [mail, seen] = [job(node, 'mail'), new Set(['first', 'delayed', 'last'])]
    mail.consume((input, { runLater }) =>
      seen.size < seen.add(input).size ? runLater(0) : refuse('no'),
    )
    await node.start()
    const ends = await Promise.all([
      mail.run('first'),
      mail.run('delayed', { delayMs: 20 }),
      mail.run('last', { attemptsMax: 1 }),
      mail.run('again'),
    ])
    expect(ends.map(({ error }) => error.outcome)).toEqual([
      ...Array(3).fill('not-applied'),
      'unknown',
    ])
  },

  async 'stats count each status, and the jobs that need a worker'(store) {
    const { expect } = store
    const { mail } = await oneOfEach(store)
    const { createdAtMs } = await mail.find('waiting')
    await setTimeout(100)
    await mail.beginAll([{ input: 0 }, { input: 0, delayMs: dayMs }, { input: 0, delayMs: dayMs }])
    const beforeMs = Date.now()
    const { oldestMs, ...counts } = await mail.stats()
    expect(counts).toMatchObject({ completed: 1, failed: 1, cancelled: 1, running: 1 })
    expect(counts).toMatchObject({ waiting: 2, delayed: 3, ready: 2, inFlight: 1, isPaused: false })
    expect(oldestMs).toBeGreaterThanOrEqual(beforeMs - createdAtMs - 5)
    expect(oldestMs).toBeLessThanOrEqual(Date.now() - createdAtMs + 5)
  },

  async 'a due job is ready although no worker runs'({ node, expect }) {
    const mail = job(node, 'mail')
    expect(await mail.stats()).toMatchObject({ ready: 0, oldestMs: 0, waiting: 0 })
    await mail.beginAll([{ delayMs: 20 }, { delayMs: dayMs }])
    await expect.poll(() => mail.stats()).toMatchObject({ ready: 1, inFlight: 0 })
  },

  async 'list filters by status, group and time, in both orders'(store) {
    const { expect } = store
    const { mail } = await oneOfEach(store)
    const oldest = (options) => idsOf(mail.list({ order: 'oldest', ...options }))
    expect(await idsOf(mail.list())).toEqual(statuses.toReversed())
    expect(await oldest({})).toEqual(statuses)
    expect(await idsOf(mail.list({ limit: 2 }))).toEqual(['delayed', 'waiting'])
    for (const status of statuses) expect(await oldest({ status })).toEqual([status])
    expect(await oldest({ status: ['delayed', 'failed'] })).toEqual(['failed', 'delayed'])
    expect(await oldest({ group: 'g1' })).toEqual(['failed', 'running', 'delayed'])
    const { endedAtMs: atMs } = await mail.find('failed')
    for (const order of ['oldest', 'newest']) {
      const between = async (fromMs, toMs) => (await oldest({ fromMs, toMs, order })).sort()
      expect(await between(atMs, atMs)).toEqual(['failed'])
      expect(await between(undefined, atMs - 1)).toEqual(['completed'])
      expect(await between(atMs + 1, undefined)).toEqual(statuses.slice(2).sort())
    }
    for (const [change, id] of [
      [mail.retry, 'failed'],
      [mail.cancel, 'delayed'],
    ]) {
      await setTimeout(5)
      await change(id)
      expect(await idsOf(mail.list({ limit: 1 }))).toEqual([id])
    }
  },

  async 'a cursor goes on without a gap or repeat, also among jobs of one millisecond'(store) {
    const { node, expect } = store
    const mail = job(node, 'mail')
    const items = range(260).map((n) => ({
      id: `${'aZé'[n % 3]}${n}`,
      group: n % 50 === 0 ? 'rare' : 'common',
      delayMs: n % 10 === 1 ? dayMs : 0,
    }))
    await mail.beginAll(items)
    const whole = await idsOf(mail.list({ order: 'oldest' }))
    expect(whole.toSorted()).toEqual(items.map(({ id }) => id).sort())
    for (const order of ['oldest', 'newest']) {
      const paged = []
      for (let count = 0; count < 4; count++)
        paged.push(...(await all(mail.list({ order, limit: 70, after: paged.at(-1)?.cursor }))))
      expect(paged.map(({ id }) => id)).toEqual(order === 'oldest' ? whole : whole.toReversed())
      expect(await idsOf(mail.list({ order, group: 'rare' }))).toHaveLength(6)
    }
  },

  async 'cancel ends what has not ended, and aborts the handler in another process'(store) {
    const { another, expect } = store
    const { mail, signals } = await oneOfEach(store)
    const web = job(await another(), 'mail')
    expect(await resultsOf(web.cancel)).toEqual(['cancelled', 'delayed', 'running', 'waiting'])
    await aborted(signals[0])
    // The worker has one slot, so the cancelled handler has returned its result before this job starts.
    await web.run('next')
    expect(await web.wait('running')).toEqual({ status: 'cancelled' })
    expect(await mail.find('waiting')).toMatchObject({ status: 'cancelled', attempt: 0 })
    expect(await mail.stats()).toMatchObject({ cancelled: 4, completed: 2, failed: 1, ready: 0 })
  },

  async 'retry takes failed and cancelled jobs only, and they are due at once'(store) {
    const { mail } = await oneOfEach(store)
    store.expect(await resultsOf(mail.retry)).toEqual(['cancelled', 'failed'])
    store.expect(await mail.stats()).toMatchObject({ waiting: 3, failed: 0, cancelled: 0 })
    const found = await mail.find('failed')
    store.expect(found).toMatchObject({ status: 'waiting', attempt: 0, group: 'g1' })
    store.expect([found.error, found.endedAtMs]).toEqual([undefined, undefined])
  },

  async 'discard deletes ended jobs only, with their history, and frees their ids'(store) {
    const { expect } = store
    const { mail } = await oneOfEach(store)
    expect(await resultsOf(mail.discard)).toEqual(['cancelled', 'completed', 'failed'])
    expect(await idsOf(mail.list())).toEqual(['delayed', 'waiting', 'running'])
    expect(await mail.stats()).toMatchObject({ completed: 0, failed: 0, cancelled: 0 })
    await mail.begin('another input', { id: 'failed' })
    expect(await mail.find('failed')).toMatchObject({ status: 'waiting', attempts: [] })
  },

  async 'errors and log lines are kept in order, also over a retry'({ node, expect }) {
    const mail = job(node, 'mail')
    let runs = 0
    async function handle(_, { log, attempt }) {
      await log(`run ${++runs}`)
      if (runs < 4) throw new Error(`error ${runs}`)
      return attempt
    }
    mail.consume(handle, { attemptsMax: 2, backoff: { baseMs: 1, capMs: 1 } })
    await node.start()
    expect((await mail.run(0, { id: 'x' })).error.message).toBe('error 2')
    await mail.retry('x')
    expect((await mail.wait('x')).result).toBe(2)
    const { attempts, logs, createdAtMs, startedAtMs, endedAtMs } = await mail.find('x')
    expect(attempts.map(({ attempt, error }) => `${attempt} ${error.message}`)).toEqual([
      '1 error 1',
      '2 error 2',
      '1 error 3',
    ])
    expect(logs.map(({ line }) => line)).toEqual(['run 1', 'run 2', 'run 3', 'run 4'])
    expect([createdAtMs <= startedAtMs, startedAtMs <= endedAtMs]).toEqual([true, true])
  },

  async 'a backoff and runLater delay the job, and only the first spends an attempt'(store) {
    const { node, expect } = store
    const mail = job(node, 'mail')
    const hourMs = 3_600_000
    mail.consume((input, { runLater }) => (input === 'later' ? runLater(hourMs) : fail()), {
      backoff: { baseMs: hourMs, capMs: hourMs },
    })
    await node.start()
    await mail.beginAll(['later', 'broken'].map((id) => ({ id, input: id })))
    await expect.poll(() => mail.stats()).toMatchObject({ delayed: 2, ready: 0, inFlight: 0 })
    const [later, broken] = await Promise.all(['later', 'broken'].map((id) => mail.find(id)))
    expect([later.attempt, broken.attempt]).toEqual([0, 1])
    expect(later.dueAtMs).toBeGreaterThanOrEqual(later.createdAtMs + hourMs)
    expect(broken.dueAtMs).toBeGreaterThanOrEqual(broken.createdAtMs + hourMs / 2)
    expect(Math.max(later.dueAtMs, broken.dueAtMs)).toBeLessThanOrEqual(Date.now() + hourMs + 5)
  },

  async 'a retry keeps its place, and a job that comes due keeps its priority'(store) {
    const { node, another, expect } = store
    const mail = job(node, 'mail')
    await mail.beginAll([{ id: 'retried' }, { id: 'holder' }, { id: 'later' }])
    const order = []
    const held = latch()
    async function handle(_, { id, attempt }) {
      order.push(id)
      if (id === 'retried' && attempt === 1) fail()
      if (id === 'holder') await held.opened
    }
    const backoff = { baseMs: 1_000, capMs: 1_000 }
    const worker = await another()
    job(worker, 'mail').consume(handle, { backoff })
    await worker.start()
    await expect.poll(() => order).toContain('holder')
    await mail.begin(0, { id: 'urgent', priority: 1, delayMs: 10 })
    await setTimeout(1_100)
    held.open()
    await mail.wait('later')
    expect(order.at(-1)).toBe('later')
    expect(order.toSorted()).toEqual(['holder', 'later', 'retried', 'retried', 'urgent'])
  },

  async 'ended jobs expire after retainMs and no sooner, and others never'(store) {
    const { node, expect } = store
    const retainMs = 1_500
    const mail = job(node, 'mail', { retainMs, retainFailedMs: retainMs })
    mail.consume((input, { log }) => log('ran').then(() => (input ? refuse('no') : 0)))
    await node.start()
    await mail.begin(0, { id: 'delayed', delayMs: dayMs })
    const ends = {
      completed: (id) => mail.begin(0, { id }),
      failed: (id) => mail.begin(1, { id }),
      cancelled: (id) => mail.begin(0, { id, delayMs: dayMs }).then(() => mail.cancel(id)),
    }
    const beforeMs = Date.now()
    const expire = async ([id, end]) => {
      await end(id)
      await expect.poll(() => mail.find(id)).toBeUndefined()
      expect(Date.now() - beforeMs).toBeGreaterThanOrEqual(retainMs - 5)
    }
    await Promise.all(Object.entries(ends).map(expire))
    await expect.poll(() => mail.stats()).toMatchObject({ completed: 0, failed: 0, cancelled: 0 })
    expect(await idsOf(mail.list())).toEqual(['delayed'])
    await mail.begin('another input', { id: 'failed', delayMs: dayMs })
    expect(await mail.find('failed')).toMatchObject({ logs: [], attempts: [] })
  },

  async 'a job that is retried no longer expires'({ node, another, expect }) {
    const mail = job(node, 'mail', { retainMs: 300 })
    await mail.beginAll([{ id: 'retried' }, { id: 'left' }])
    await mail.pause()
    for (const id of ['retried', 'left']) await mail.cancel(id)
    const wasRetained = await mail.retry('retried')
    const worker = await another()
    job(worker, 'mail', { retainMs: 300 }).consume(() => {})
    await worker.start()
    await expect.poll(() => mail.find('left')).toBeUndefined()
    expect(await idsOf(mail.list())).toEqual(wasRetained ? ['retried'] : [])
  },

  async 'a pause holds for its name in processes that start later, until resume'(store) {
    const { node, another, expect } = store
    const names = { mail: {}, limited: { permits: 5 }, other: {} }
    const [mail, limited, other] = Object.entries(names).map((one) => job(node, ...one))
    for (const paused of [mail, limited]) await paused.pause()
    for (const one of [mail, limited, other]) await one.begin(0, { id: 'x' })
    const worker = await another()
    for (const one of Object.entries(names)) job(worker, ...one).consume(() => {})
    await worker.start()
    await other.wait('x')
    await setTimeout(quietMs)
    for (const paused of [mail, limited]) {
      expect(await paused.stats()).toMatchObject({ isPaused: true, waiting: 1 })
      await paused.resume()
      expect((await paused.wait('x')).status).toBe('completed')
      expect((await paused.stats()).isPaused).toBe(false)
    }
  },

  async 'a shutdown gives a job back in its place, without counting the attempt'(store) {
    const { node, another, expect } = store
    const mail = job(node, 'mail')
    await mail.beginAll([{ id: 'first' }, { id: 'second' }])
    const [worker, running] = [await another(), latch()]
    job(worker, 'mail').consume(async (_, { signal }) => {
      running.open()
      await aborted(signal)
      throw signal.reason
    })
    await worker.start()
    await running.opened
    await worker.stop({ drainMs: 10 })
    const order = []
    mail.consume((_, { id, attempt }) => void order.push(`${id} ${attempt}`))
    await node.start()
    await expect.poll(() => order).toEqual(['first 1', 'second 1'])
  },

  async 'watch shows the progress of another process, and ends with the job'(store) {
    const { node, another, expect } = store
    const seen = latch()
    job(node, 'mail').consume(async (_, { progress }) => {
      await progress(50)
      await seen.opened
      return 'sent'
    })
    const web = job(await another(), 'mail')
    await web.begin(0, { id: 'x' })
    const updates = []
    for await (const update of web.watch('x')) {
      if (updates.push(update) === 1) await node.start()
      if (update.progress === 50) seen.open()
    }
    expect([updates[0], ...updates.slice(-2)]).toEqual([
      { status: 'waiting', attempt: 0 },
      { status: 'running', attempt: 1, progress: 50 },
      { status: 'completed', attempt: 1, progress: 50, result: 'sent' },
    ])
  },

  async 'names and namespaces share no id, debounce key or count'({ node, another, expect }) {
    const elsewhere = await another({ namespace: 'elsewhere' })
    const names = [job(node, 'mail'), job(node, 'Mail'), job(elsewhere, 'mail')]
    const debounce = { key: 'page', delayMs: dayMs }
    for (const [at, one] of names.entries()) await one.begin(at, { id: 'x', debounce })
    await names[0].cancel('x')
    await names[0].discard('x')
    for (const at of [1, 2]) {
      expect(await all(names[at].list())).toMatchObject([{ input: at, status: 'delayed' }])
      expect(await names[at].stats()).toMatchObject({ delayed: 1, cancelled: 0 })
    }
  },
}
