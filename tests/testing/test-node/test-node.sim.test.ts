import { afterEach, expect, it } from 'vitest'
import { schedule } from '../../../src/api/compute.ts'
import { election, lock } from '../../../src/api/coordination.ts'
import { aggregate, cache } from '../../../src/api/data.ts'
import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import { queue, topic } from '../../../src/api/messaging.ts'
import { saga, tcc } from '../../../src/api/transactions.ts'
import { createPollBatcher } from '../../../src/core/primitives/calls/shared-polls.ts'
import { lazyModule } from '../../../src/core/runtime/lazy-module.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { refuse } from '../../../src/index.ts'
import { testNode } from '../../../src/testing/test-node/test-node.ts'

const hour = 3_600_000
const day = 24 * hour
const realSleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
const nodes = []
afterEach(() => Promise.all(nodes.splice(0).map((node) => node.stop())))

function setUp(options = {}) {
  const events = []
  const node = testNode({ observe: [{ event: (name) => events.push(name) }], ...options })
  nodes.push(node)
  const startMs = node.now().getTime()
  return { node, events, elapsed: () => node.now().getTime() - startMs }
}

function expenseOf(node, log = []) {
  return workflow(node, 'expense', { version: 1 }, async (_claim, flow) => {
    await flow.step('reserve', () => void log.push('reserve'), {
      compensate: () => void log.push('release'),
    })
    const approval = await flow.waitForSignal('approved', { timeoutMs: 3 * day })
    if (approval === undefined) return refuse('not approved in time')
    await flow.sleep('cooling-off', day)
    return 'paid'
  })
}

it('holds virtual time while Holdfast loads a module', async () => {
  const { node, elapsed } = setUp()
  const loadedAtMs = lazyModule(() => realSleep(50).then(elapsed))()
  await node.advance(hour)
  expect(await loadedAtMs).toBe(0)
})

it('fires a signal timeout exactly when it is due', async () => {
  const { node } = setUp()
  const log = []
  const expense = expenseOf(node, log)
  await node.start()
  await expense.begin({}, { id: 'c1' })
  await node.advance(3 * day - 1_000)
  expect(log).toEqual(['reserve'])
  await node.advance(1_000)
  expect(await expense.find('c1')).toMatchObject({ status: 'failed' })
  expect(log).toEqual(['reserve', 'release'])
})

it('keeps time still while the test awaits real work, and moves it for an awaited result', async () => {
  const { node, elapsed } = setUp()
  const expense = expenseOf(node)
  await node.start()
  const end = expense.run({}, { id: 'c1' })
  await realSleep(30)
  const status = end.then((ended) => ended.status)
  await realSleep(30)
  expect(elapsed()).toBe(0)
  await expense.signal('c1', 'approved', true)
  expect(await status).toBe('completed')
  expect(elapsed()).toBeGreaterThanOrEqual(day)
  expect(elapsed()).toBeLessThan(day + 1_000)
})

it('skips no time while a poll waits for its batch, which would look like a silent engine', async () => {
  const { node, elapsed } = setUp()
  await node.start()
  const { timers, tasks } = node.runtime
  const poll = createPollBatcher(timers, async (requests) => requests)
  const waitedMs = new Set()
  tasks.spawn('poll', async () => {
    while (elapsed() < hour) {
      await sleep(timers, 1_000)
      const sinceMs = elapsed()
      await poll('name')
      waitedMs.add(elapsed() - sinceMs)
    }
  })
  await node.advance(day)
  expect(Math.max(...waitedMs)).toBe(3)
})

it('skips the polls of idle workers, and keeps their leases', async () => {
  const { node, events } = setUp()
  const seen = []
  const mails = queue(node, 'mails')
  mails.consume((mail) => void seen.push(mail), { concurrency: 1 })
  const placed = topic(node, 'placed')
  placed.group('shipping').consume((order) => void seen.push(order), { concurrency: 1 })
  const doubling = job(node, 'double')
  doubling.consume((n) => 2 * n)
  expenseOf(node)
  saga(node, 'order', { version: 1 }).step('only', { run: () => 1, pivot: true })
  let terms = 0
  election(node, 'reports', { ttlMs: 10_000 }).lead(({ signal }) => {
    terms += 1
    return new Promise((resolve) => signal.addEventListener('abort', resolve))
  })
  await node.start()
  const held = await lock(node, 'invoice', { ttlMs: 10_000 }).acquire('42')
  let timers = 0
  const { schedule: set } = node.runtime.timers
  node.runtime.timers.schedule = (...given) => ++timers && set(...given)
  await node.advance(30 * day)
  expect(timers).toBeLessThan(1_000)
  expect([held.signal.aborted, terms]).toEqual([false, 1])
  expect(events.filter((name) => /lost|fail/i.test(name))).toEqual([])
  await mails.send('mail')
  await placed.send('order', { key: 'ann' })
  await node.advance(0)
  expect(seen.toSorted()).toEqual(['mail', 'order'])
  expect(await doubling.run(21)).toMatchObject({ result: 42 })
})

it('retries with backoff while a result is awaited, and lets handlers await real timers', async () => {
  const { node, elapsed } = setUp()
  const flaky = job(node, 'flaky')
  flaky.consume(
    async (_input, { attempt }) => {
      await realSleep(5)
      if (attempt < 4) throw new Error('not yet')
      return attempt
    },
    { timeoutMs: 1, backoff: { baseMs: hour, capMs: hour } },
  )
  await node.start()
  expect(await flaky.run(null)).toMatchObject({ status: 'completed', result: 4 })
  expect(elapsed()).toBeGreaterThan(hour)
})

it('times out a handler that never returns', async () => {
  const { node } = setUp()
  const stuck = job(node, 'stuck')
  stuck.consume(() => new Promise(() => {}), { timeoutMs: 30_000, attemptsMax: 1 })
  await node.start()
  const { id } = await stuck.begin(null)
  const statuses = []
  for await (const { status } of stuck.watch(id)) statuses.push(status)
  expect(statuses.at(-1)).toBe('failed')
})

it('delivers delayed and retried messages', async () => {
  const { node, elapsed } = setUp()
  const times = []
  let attempts = 0
  const mails = queue(node, 'mails')
  mails.consume(() => void times.push(elapsed()), { concurrency: 1 })
  const placed = topic(node, 'placed')
  const failing = () => {
    if (++attempts < 4) throw new Error('not yet')
  }
  placed.group('g').consume(failing, { concurrency: 1, backoff: { baseMs: 50_000, capMs: 60_000 } })
  await node.start()
  await mails.send('ann', { delayMs: day })
  await placed.send('order', { key: 'ann' })
  await node.advance(day)
  expect([times, attempts]).toEqual([[day], 4])
  await mails.send('bob', { delayMs: hour })
  await node.until(() => times.length === 2)
  expect(elapsed()).toBe(day + hour)
})

it('runs schedules at their times', async () => {
  const { node } = setUp({ now: new Date('2030-01-01T00:00:00Z') })
  const runs = []
  const note = (name) => () => void runs.push(`${name} ${node.now().toISOString().slice(8, 19)}`)
  schedule(node, 'report', { cron: '0 3 * * *', timeZone: 'UTC', run: note('report') })
  const digest = job(node, 'digest')
  digest.consume(note('digest'))
  const digests = schedules(node, 'digests', { to: digest })
  await node.start()
  await digests.set('ann', { cron: '0 8 * * *', timeZone: 'UTC', input: null })
  await node.advance(2 * day)
  expect(runs).toEqual([
    'report 01T03:00:00',
    'digest 01T08:00:00',
    'report 02T03:00:00',
    'digest 02T08:00:00',
  ])
})

it('runs sagas, locks and caches', async () => {
  const { node } = setUp()
  const order = saga(node, 'order', { version: 1 }).step('pay', {
    run(_input, { attempt }) {
      if (attempt < 3) throw new Error('not yet')
    },
    pivot: true,
  })
  let loads = 0
  const prices = cache(node, 'prices', {
    freshMs: hour,
    load: () => realSleep(2).then(() => ++loads),
  })
  await node.start()
  expect(await order.run({})).toMatchObject({ status: 'committed' })

  const invoices = lock(node, 'invoice', { ttlMs: 10_000 })
  const log = []
  const work = (name) =>
    invoices.run('42', async () => {
      log.push(name)
      await sleep(node.runtime.timers, 2_000)
      log.push(name)
    })
  await Promise.all([work('a'), work('b')])
  expect(log).toEqual(['a', 'a', 'b', 'b'])

  expect([await prices.get('soap'), await prices.get('soap')]).toEqual([1, 1])
  await node.advance(day)
  expect(await prices.get('soap')).toBe(2)
})

it('moves time while a TCC retries its confirmation', async () => {
  const { node } = setUp()
  let confirms = 0
  const booking = tcc(node, 'booking').step('seat', {
    try() {},
    confirm() {
      if (++confirms < 3) throw new Error('not yet')
    },
    cancel() {},
  })
  await node.start()
  expect(await booking.run({})).toMatchObject({ status: 'committed' })
  expect(confirms).toBe(3)
})

it('fails a wait that can never end', async () => {
  const { node } = setUp()
  const exporting = job(node, 'export')
  exporting.consume(() => 1)
  await expect(exporting.run(null)).rejects.toThrow(
    /run\(\) of background job "export" can never end.*node\.start\(\) was not called/s,
  )
})

it('refuses bad input', async () => {
  expect(() => testNode({ otherwise: {} })).toThrow(/no option "otherwise"/)
  expect(() => testNode({ now: new Date('soon') })).toThrow(/now of testNode/)
  const { node } = setUp()
  await expect(node.advance(-1)).rejects.toThrow(/durationMs/)
  await expect(node.until(async () => true)).rejects.toThrow(/is async/)
  await node.stop()
  await expect(node.advance(1)).rejects.toThrow(/stopped/)
})

it('keeps a synchronous callback synchronous', async () => {
  const { node } = setUp()
  const visits = aggregate(node, 'visits', { initial: 0, apply: (count) => count + 1 })
  await node.start()
  expect(await visits.run('ann', () => [{}])).toMatchObject({ status: 'committed' })
})

it('moves time for a request and a stream of a workflow', async () => {
  const { node } = setUp()
  const order = workflow(node, 'order', {}, async (_, flow) => {
    const request = await flow.waitForRequest('total')
    await flow.sleep('count', day)
    request.reply(42)
    await flow.sleep('pack', day)
    flow.emit('status', 'shipped')
  })
  await node.start()
  await order.begin(null, { id: 'o1' })
  expect(await order.ask('o1', 'total')).toBe(42)
  const values = []
  for await (const { value } of order.stream('o1', 'status')) values.push(value)
  expect(values).toEqual(['shipped'])
})
