/** Resizing, listing workers, bulk methods and `watchAll`, where time and crashes matter. */
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { aborted, all, fail, idsOf, range } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

const items = (count: number) => range(count).map((input) => ({ input }))

test('resize never runs more than the larger value, and 0 starts none', async ({ node, pass }) => {
  const mail = job(node, 'mail')
  let running = 0
  const worker = mail.consume(
    async () => {
      running += 1
      await pass(1_000)
      running -= 1
    },
    { concurrency: 2 },
  )
  await mail.beginAll(items(50))
  const counts = []
  for (const concurrency of [2, 6, 1, 0, 3]) {
    worker.resize(concurrency)
    await pass(50)
    counts.push(running)
    await pass(1_100)
  }
  expect(counts).toEqual([2, 6, 6, 1, 3])
  expect(() => worker.resize(-1)).toThrow('concurrency')
})

test('a killed worker leaves the list after its ttlMs', async ({ node, deploy, pass }) => {
  const { kill } = await deploy((own) => job(own, 'mail').consume(hang, { ttlMs: 3_000 }))
  const mail = job(node, 'mail')
  await pass(100_000)
  expect(await mail.workers()).toMatchObject([
    { process: 'deploy-1', machine: 'machine', inFlight: 0 },
  ])
  kill()
  await pass(3_100)
  expect(await mail.workers()).toEqual([])
})

test('cancel with a status leaves a running job alone', async ({ node, pass }) => {
  const mail = job(node, 'mail')
  mail.consume(hang)
  await mail.beginAll(['a', 'b'].map((id) => ({ id, input: 0 })))
  await pass(100)
  const status = ['delayed', 'waiting'] as const
  expect(await mail.cancel('a', { status })).toBe(false)
  expect(await mail.cancel('b', { status })).toBe(true)
  expect(await Promise.all(['a'].map(mail.cancel))).toEqual([true])
})

describe('short retention', () => {
  test('a cancelled handler is told so, although its job is gone', async ({ node, pass }) => {
    const mail = job(node, 'mail', { retainMs: 0 })
    const reasons = []
    mail.consume((_, { signal }) => aborted(signal).then(() => reasons.push(signal.reason.code)))
    const { id } = await mail.begin(0)
    await pass(100)
    await mail.cancel(id)
    await pass(2_000)
    expect(reasons).toEqual(['cancelled'])
  })

  test('a cancel is no lost lease if retainedMax has deleted the job', async ({
    node,
    deploy,
    pass,
    events,
  }) => {
    const reasons = []
    const worker = await deploy((own) =>
      job(own, 'mail', { retainedMax: 0 }).consume((_, { signal }) =>
        aborted(signal).then(() => reasons.push(signal.reason.code)),
      ),
    )
    const mail = job(node, 'mail', { retainedMax: 0 })
    const { id } = await mail.begin(0)
    await pass(1_000)
    worker.pause(3_000)
    await mail.cancel(id)
    await pass(15_000)
    expect(reasons).toEqual(['cancelled'])
    expect(events('jobLeaseLost')).toEqual([])
  })

  // A discarded job cannot be told from one that the store has lost.
  for (const [command, reason, reports] of [
    ['retry', 'cancelled', []],
    ['discard', 'lease-lost', ['leaseLost']],
  ] as const)
    test(`a cancel aborts the handler as ${reason} if ${command} follows at once`, async ({
      node,
      deploy,
      pass,
      events,
    }) => {
      const seen = []
      const worker = await deploy((own) => {
        const mail = job(own, 'mail')
        mail.on('leaseLost', () => void seen.push('leaseLost'))
        mail.consume((_, { signal }) => aborted(signal).then(() => seen.push(signal.reason.code)))
      })
      const mail = job(node, 'mail')
      const { id } = await mail.begin(0)
      await pass(1_000)
      worker.pause(3_000)
      await mail.cancel(id)
      await mail[command](id)
      await pass(15_000)
      expect(seen.sort()).toEqual([reason, ...reports])
      expect(events('jobLeaseLost')).toHaveLength(reports.length)
    })

  test('run gets its result after the store has once refused to keep it', async ({
    node,
    deploy,
    pass,
  }) => {
    await deploy((own) => job(own, 'mail', { retainMs: 0 }).consume(() => pass(500)))
    const { admin } = await node.port('jobs')
    const { keepExpired } = admin
    let calls = 0
    admin.keepExpired = async (name) => (++calls === 1 ? fail() : keepExpired(name))
    expect((await job(node, 'mail').run(0)).status).toBe('completed')
    expect(calls).toBeGreaterThan(1)
  })

  test('retainedMax deletes the jobs of a quiet name several at a time', async ({ node, pass }) => {
    const mail = job(node, 'mail', { retainedMax: 200 })
    mail.consume(() => {}, { concurrency: 100 })
    await mail.beginAll(items(200))
    await pass(3_000)
    const counts = []
    for (let round = 0; round < 10; round += 1) {
      await mail.run(0)
      await pass(200)
      counts.push((await all(mail.list())).length)
    }
    expect(Math.max(...counts)).toBeGreaterThan(202)
    expect(Math.max(...counts)).toBeLessThan(210)
    await pass(1_100)
    expect(await all(mail.list())).toHaveLength(200)
  })

  test('retainedMax leaves a stream to its readers for a moment', async ({ node, pass }) => {
    const order = workflow(node, 'order', { retainedMax: 0 }, (_, flow) => flow.emit('text', 'hi'))
    await order.run(0, { id: 'a' })
    await pass(5_000)
    expect(await all(order.stream('a', 'text'))).toMatchObject([{ value: 'hi' }])
    await pass(8_000)
    expect(await order.find('a')).toBeUndefined()
  })
})

describe('bulk methods', () => {
  for (const order of ['newest', 'oldest'] as const)
    test(`retryAll, ${order} first, ends although the jobs fail again`, async ({ node, pass }) => {
      const mail = job(node, 'mail')
      mail.consume(fail, { attemptsMax: 1, concurrency: 100 })
      await mail.beginAll(items(450))
      await pass(1_000)
      expect(await mail.retryAll({ order })).toBe(450)
    })

  test('cancelAll also gets jobs that change their status meanwhile', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    mail.consume(fail, { attemptsMax: 1_000_000, concurrency: 100, backoff: () => 1 })
    await mail.beginAll(items(600))
    await pass(10)
    expect(await mail.cancelAll()).toBe(600)
  })

  test('a filter that is probably a mistake changes nothing', async ({ deploy }) => {
    const { app: mail } = await deploy((own) => job(own, 'mail'), { strict: false })
    await mail.begin(0)
    for (const filter of [
      { tag: { a: 'b' } },
      { group: undefined },
      { toMs: undefined },
      { tags: {} },
      { tags: { a: undefined } },
      'id',
      null,
    ])
      await expect(mail.cancelAll(filter)).rejects.toMatchObject({ code: 'invalid-argument' })
    await expect(mail.discardAll({ status: 'waiting' })).rejects.toThrow('changes nothing')
    expect((await mail.stats()).waiting).toBe(1)
  })

  test('one that stops part of the way says how far it got', async ({ node }) => {
    const mail = job(node, 'mail')
    await mail.beginAll(items(450))
    const store = await node.port('jobs')
    const { list } = store
    store.list = async (name, page) =>
      (await mail.stats()).cancelled > 0 ? fail() : list(name, page)
    const stopped = { code: 'outcome-unknown', details: { count: 200 } }
    await expect(mail.cancelAll()).rejects.toMatchObject(stopped)
    store.list = list
    expect(await mail.cancelAll()).toBe(250)
  })

  test('retryAll resumes parked runs', async ({ node, pass }) => {
    let isBroken = true
    const order = workflow(node, 'order', {}, async (_, flow) => {
      await flow.step('charge', () => 1, { pivot: true })
      await flow.step('ship', () => isBroken && fail(), { attemptsMax: 1 })
    })
    await order.beginAll(items(3))
    await pass(1_000)
    isBroken = false
    expect(await order.retryAll()).toBe(3)
    await pass(1_000)
    expect(await idsOf(order.list({ status: 'completed' }))).toHaveLength(3)
  })
})

describe('watchAll', () => {
  function watching(mail, options?) {
    const changes = []
    const stop = new AbortController()
    const done = (async () => {
      for await (const change of mail.watchAll({ ...options, signal: stop.signal }))
        changes.push(change)
    })()
    return { changes, ids: () => changes.map(({ id }) => id), stop: () => stop.abort() ?? done }
  }

  /** Hides jobs from lists, as if their end had not committed yet. */
  async function hiding(node): Promise<Set<string>> {
    const hidden = new Set<string>()
    const store = await node.port('jobs')
    const { list } = store
    store.list = async (...request) => {
      const listing = await list(...request)
      return { ...listing, jobs: listing.jobs.filter(({ id }) => !hidden.has(id)) }
    }
    return hidden
  }

  test('yields each end once, and none from before the call', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    mail.consume((input) => (input === 'bad' ? fail() : input), { attemptsMax: 1 })
    await mail.run('old')
    await pass(10)
    const { changes, stop } = watching(mail)
    for (const input of ['good', 'bad']) await mail.run(input)
    await mail.cancel((await mail.begin('late', { delayMs: 1_000 })).id)
    await pass(60_000)
    await stop()
    expect(changes.map(({ input, status }) => `${input} ${status}`).sort()).toEqual([
      'bad failed',
      'good completed',
      'late cancelled',
    ])
  })

  for (const lateMs of [100, 6_000])
    test(`finds an end that commits ${lateMs} ms late`, async ({ node, pass }) => {
      const mail = job(node, 'mail')
      mail.consume(() => 1)
      const hidden = (await hiding(node)).add('slow')
      const { ids, stop } = watching(mail)
      for (const id of ['slow', 'fast']) await mail.run(0, { id }).then(() => pass(5))
      await pass(lateMs)
      hidden.clear()
      await pass(lateMs === 100 ? 500 : 15_000)
      await stop()
      expect(ids()).toEqual(['fast', 'slow'])
    })

  test('a cursor does not skip an end that had not committed', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    mail.consume(() => 1)
    const hidden = (await hiding(node)).add('slow')
    const first = watching(mail)
    for (const id of ['slow', 'fast']) await mail.run(0, { id }).then(() => pass(20))
    await first.stop()
    hidden.clear()
    const second = watching(mail, { after: first.changes.at(-1).cursor })
    await pass(100)
    await second.stop()
    expect(second.ids()).toContain('slow')
  })

  test('goes on from any cursor without a gap or a repeat', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    mail.consume(() => pass(700), { concurrency: 2 })
    const first = watching(mail)
    await mail.beginAll(items(60))
    await pass(30_000)
    await first.stop()
    for (const at of [0, 1, 30, 47, 59]) {
      const second = watching(mail, { after: first.changes[at].cursor })
      await pass(20_000)
      await second.stop()
      // Jobs that end in the same millisecond have no order.
      expect(second.ids().toSorted()).toEqual(
        first
          .ids()
          .slice(at + 1)
          .toSorted(),
      )
    }
    expect(() => mail.watchAll({ after: '1:a' })).toThrow('cursor of watchAll')
  })

  test('ends with the node if it has its signal', async ({ node, pass }) => {
    const changes = all(job(node, 'mail').watchAll({ signal: node.signal }))
    await pass(100)
    await node.stop()
    expect(await changes).toEqual([])
  })

  test('reports an outage, and goes on after it', async ({ node, pass, events }) => {
    const mail = job(node, 'mail')
    mail.consume(() => 1)
    const store = await node.port('jobs')
    const { list } = store
    store.list = async () => fail()
    const { ids, stop } = watching(mail)
    await mail.run(0, { id: 'a' })
    await pass(10_000)
    store.list = list
    await pass(3_000)
    await stop()
    expect(ids()).toEqual(['a'])
    expect(events('backgroundRecovered')).toHaveLength(1)
  })
})

test('wait and watch outlast an outage that began before them', async ({ node, pass, events }) => {
  const mail = job(node, 'mail')
  mail.consume(() => 1)
  await mail.run(0, { id: 'a' })
  const store = await node.port('jobs')
  const { get } = store
  store.get = () => Promise.reject(new UnavailableError('the server is down'))
  const calls = Promise.allSettled([mail.wait('a'), all(mail.watch('a')), mail.wait('never')])
  await pass(10_000)
  store.get = get
  expect(await calls).toMatchObject([
    { value: { status: 'completed', result: 1 } },
    { value: [{ status: 'completed' }] },
    { reason: { outcome: 'invalid' } },
  ])
  expect(events('backgroundRecovered')).toHaveLength(1)
})
