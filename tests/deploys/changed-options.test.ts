/** Options that change in a deploy while data is stored, with old and new processes side by side. */
import { lossless } from 'holdfast/codecs'
import { schedule } from 'holdfast/compute'
import { election, fenceHeaders, httpFence, lock, semaphore } from 'holdfast/coordination'
import { cache } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job } from 'holdfast/jobs'
import { inbox, outbox, queue, topic } from 'holdfast/messaging'
import { fixedWindow, slidingWindow, tokenBucket } from 'holdfast/resilience'
import { idempotency, saga, tcc } from 'holdfast/transactions'
import { describe, expect } from 'vitest'
import { hang, test } from '../features/jobs/guarantees/virtual-time.ts'
import { userDatabase } from '../scenarios/user-database.sim.ts'

const dayMs = 86_400_000

function source() {
  const rows = new Map()
  const load = async (key) => rows.get(key) ?? null
  async function save(key, value) {
    if (value === 'bad') throw new Error('the source rejects it')
    rows.set(key, value)
  }
  const cached = (options) => (node) =>
    cache(node, 'rows', { freshMs: dayMs, outbox: false, load, save, ...options })
  return { rows, cached }
}

describe('a cache', () => {
  test('without saveEveryMs serves and saves what is left in the journal', async ({
    deploy,
    pass,
  }) => {
    const { rows, cached } = source()
    const old = await deploy(cached({ saveEveryMs: 10_000 }))
    const { app } = await deploy(cached({}))
    for (const key of ['left', 'set', 'deleted', 'failed']) await old.app.set(key, 'old')
    old.kill()
    expect(await app.get('left')).toBe('old')
    await app.set('set', 'new')
    await app.delete('deleted')
    await expect(app.set('failed', 'bad')).rejects.toThrow('rejects it')
    await pass(60_000)
    expect(Object.fromEntries(rows)).toEqual({ left: 'old', set: 'new', failed: 'old' })
  })

  for (const [option, before, after, stored] of [
    ['freshMs', {}, { freshMs: 1_000 }, 'old'],
    ['staleMs', { freshMs: 1_000, staleMs: dayMs }, { freshMs: 1_000 }, 'old'],
    ['absentMs', { absentMs: 600_000 }, { absentMs: 1_000 }, null],
  ]) {
    test(`applies a lowered ${option} to stored entries`, async ({ deploy, pass }) => {
      const { rows, cached } = source()
      const [old, { app }] = [await deploy(cached(before)), await deploy(cached(after))]
      rows.set('a', stored)
      await old.app.get('a')
      rows.set('a', 'new')
      expect(await app.get('a')).toBe(stored)
      await pass(1_100)
      expect(await app.get('a')).toBe('new')
    })
  }
})

test('the rate limit of a job keeps its count across algorithms', async ({ deploy, pass }) => {
  let starts = 0
  for (const rate of [tokenBucket, fixedWindow, slidingWindow, tokenBucket]) {
    const { app, node } = await deploy((own) => {
      const mail = job(own, 'mail', { rate: rate({ count: 7, everyMs: 30 * dayMs }) })
      mail.consume(async () => void starts++, { concurrency: 1 })
      return mail
    })
    await app.beginAll([{ input: 1 }, { input: 2 }])
    await pass(5_000)
    await node.stop()
  }
  expect(starts).toBe(7)
})

describe('a process without the codec', () => {
  test('does not replay an encoded response as it is stored', async ({ deploy }) => {
    const charge = async (options) => {
      const { app } = await deploy((node) => idempotency(node, 'pay', { ttlMs: 1_000, ...options }))
      return app.run('1', {}, async () => ({ cents: 5n }))
    }
    await charge({ codec: lossless })
    await expect(charge({})).rejects.toMatchObject({
      outcome: 'unknown',
      message: expect.stringContaining('codec'),
    })
  })

  test('neither confirms a TCC nor returns its encoded results', async ({ deploy, pass }) => {
    const inputs = []
    const record = async (input) => void inputs.push(input)
    const order = (confirm, options) => (node) =>
      tcc(node, 'order', { version: 1, ...options }).step('pay', {
        try: () => 7n,
        confirm,
        cancel: hang,
      })
    const first = await deploy(order(hang, { codec: lossless }))
    await first.app.begin(5n, { id: '1' })
    await pass(100)
    first.kill()
    const plain = await deploy(order(record, {}))
    await pass(60_000)
    await deploy(order(record, { codec: lossless }))
    await pass(300_000)
    expect(inputs).toEqual([5n])
    await expect(plain.app.wait('1')).rejects.toThrow('codec')
  })

  test('leaves a saga with an encoded input to one that has it', async ({ deploy, pass }) => {
    const inputs = []
    const record = async (input) => void inputs.push(input)
    const order = (run, options) => (node) =>
      saga(node, 'order', { version: 1, ...options }).step('pay', { run })
    const first = await deploy(order(hang, { codec: lossless }))
    await first.app.begin({ cents: 5n }, { id: '1' })
    await pass(100)
    first.kill()
    const plain = await deploy(order(record, {}))
    await pass(60_000)
    await plain.node.stop()
    await deploy(order(record, { codec: lossless }))
    await pass(600_000)
    expect(inputs).toEqual([{ cents: 5n }])
  })
})

test('a raised lengthMax reaches a sender that is already running', async ({ deploy, pass }) => {
  const { app } = await deploy((node) => queue(node, 'mail', { lengthMax: 1 }))
  await app.send(1)
  await pass(1_000)
  await app.send(1) // the limit is soft
  await pass(1_000)
  await expect(app.send(2)).rejects.toMatchObject({ outcome: 'not-applied' })
  await (await deploy((node) => queue(node, 'mail', { lengthMax: 9 }))).app.send(2)
  await pass(1_000)
  await app.send(3)
})

test('a topic with fewer partitions and a longer retention loses nothing', async ({
  deploy,
  pass,
}) => {
  const old = await deploy((node) => topic(node, 'news', { partitions: 8, retainMs: 60_000 }))
  for (const key of 'abcdef') await old.app.send(key, { key })
  const changed = (node) => topic(node, 'news', { partitions: 2, retainMs: dayMs })
  await (await deploy(changed)).app.send('g')
  await pass(300_000)
  await old.app.send('h')
  const seen = []
  await deploy((node) =>
    changed(node)
      .group('all')
      .consume((key) => void seen.push(key), { concurrency: 1 }),
  )
  await pass(30_000)
  expect(seen.sort().join('')).toBe('abcdefgh')
})

test('a lock excludes across ttlMs and fair, and a semaphore across permits', async ({
  deploy,
  pass,
}) => {
  for (const [before, after] of [
    [
      (node) => lock(node, 'a', { ttlMs: 60_000 }),
      (node) => lock(node, 'a', { ttlMs: 500, fair: true }),
    ],
    [3, 1].map((permits) => (node) => semaphore(node, 'b', { ttlMs: 5_000, permits })),
  ]) {
    const held = await (await deploy(before)).app.acquire('key')
    const { app } = await deploy(after)
    await pass(2_000)
    expect(await app.tryAcquire('key')).toBeUndefined()
    await held.release()
    expect(await app.tryAcquire('key')).toBeDefined()
  }
})

test('old consumers hand a partition to one that knows its version', async ({ deploy, pass }) => {
  const seen = []
  const reader = (options) => (node) => {
    const news = topic(node, 'news', { partitions: 4, ...options })
    news.group('all').consume((key) => void seen.push(key), { concurrency: 1 })
    return news
  }
  const old = await deploy(reader({}))
  await deploy(reader({}))
  const next = await deploy(reader({ version: 2, upgrade: [(key) => key] }))
  await pass(10_000)
  for (const key of 'abcdefgh') await next.app.send(key, { key })
  await pass(30_000)
  expect(seen.splice(0).sort().join('')).toBe('abcdefgh')
  await next.node.stop()
  await old.app.send('i')
  await pass(15_000)
  expect(seen).toEqual(['i'])
})

test('an election keeps its leader across ttlMs', async ({ deploy, pass }) => {
  const leaders = []
  const candidate = (ttlMs) => (node) =>
    election(node, 'billing', { ttlMs }).lead(() => {
      leaders.push(ttlMs)
      return hang()
    })
  const old = await deploy(candidate(20_000))
  await pass(100)
  await deploy(candidate(1_000))
  await pass(30_000)
  expect(leaders).toEqual([20_000])
  old.kill()
  await pass(30_000)
  expect(leaders).toEqual([20_000, 1_000])
})

test('an HTTP fence remembers its token across ttlMs', async ({ node, deploy, pass }) => {
  const reports = lock(node, 'report', { ttlMs: 10_000 })
  const stale = fenceHeaders(await reports.acquire('a'))
  await reports.evict('a')
  async function put(ttlMs, headers) {
    const { app } = await deploy((own) => httpFence(own, 'report', { ttlMs }))
    const request = new Request('http://localhost/', { method: 'PUT', headers })
    return (await app.handle('a', request, () => new Response())).status
  }
  expect(await put(1_000, fenceHeaders(await reports.acquire('a')))).toBe(200)
  await pass(30_000)
  expect(await put(60_000, stale)).toBe(412)
})

for (const change of [
  { cron: '0,30 * * * * *' },
  { timeZone: 'Asia/Tokyo' },
  { missed: 'all' },
  { missed: 'skip' },
  { overlap: 'allow' },
  { overlap: 'replace' },
  { timeoutMs: 5_000 },
  { ttlMs: 5_000 },
  { crashesMax: 1 },
]) {
  test(`a schedule runs each minute once across ${JSON.stringify(change)}`, async ({
    deploy,
    pass,
  }) => {
    const minutes = []
    const run = ({ due }) => void minutes.push(due.getTime() / 60_000)
    const report = (options) => (node) =>
      schedule(node, 'report', { cron: '* * * * *', timeZone: 'UTC', run, ...options })
    const old = await deploy(report({}))
    await pass(130_000)
    await deploy(report(change))
    await pass(120_000)
    old.kill()
    await pass(120_000)
    const whole = minutes.filter(Number.isInteger).map((minute) => minute - minutes[0])
    expect(whole).toEqual([0, 1, 2, 3, 4, 5])
  })
}

for (const [options, step, status] of [
  [{ ttlMs: 1_000, concurrency: 1, retainMs: dayMs }, {}, 'committed'],
  [
    { timeoutMs: dayMs },
    { timeoutMs: 100, retry: { baseMs: 1, capMs: 1, parkAfter: 1 } },
    'committed',
  ],
  [{ timeoutMs: 1_000 }, {}, 'rolled-back'],
]) {
  test(`a running saga ends across ${JSON.stringify([options, step])}`, async ({
    deploy,
    pass,
  }) => {
    const calls = []
    const compensate = () => void calls.push('rolled-back')
    const order = (own, pay) => (node) =>
      saga(node, 'order', { version: 1, ...own }).step('pay', { compensate, ...pay })
    const old = await deploy(order({}, { run: hang }))
    await old.app.begin(1, { id: '1' })
    await pass(100)
    old.kill()
    const { app } = await deploy(
      order(options, { run: () => void calls.push('committed'), ...step }),
    )
    expect(await app.wait('1')).toMatchObject({ status })
    expect(calls).toEqual([status])
  })
}

test('outbox rows outlast a changed everyMs, and inbox ids get a raised retainMs', async ({
  deploy,
  pass,
}) => {
  const database = userDatabase()
  const start = (everyMs, retainMs) =>
    deploy(
      (node) => ({
        mail: queue(node, 'mail'),
        out: outbox(node, 'out', { everyMs }),
        ids: inbox(node, 'ids', { retainMs }),
      }),
      { database: sqlite(database) },
    )
  const old = await start(5_000, 60_000)
  database.transact((tx) => old.app.ids.first(tx, 'a') && old.app.out.send(tx, old.app.mail, 1))
  old.kill()
  const { app } = await start(0, dayMs)
  const seen = []
  await deploy((node) =>
    queue(node, 'mail').consume((one) => void seen.push(one), { concurrency: 1 }),
  )
  await pass(120_000)
  expect(seen).toEqual([1])
  database.transact((tx) => expect(app.ids.first(tx, 'a')).toBe(false))
})
