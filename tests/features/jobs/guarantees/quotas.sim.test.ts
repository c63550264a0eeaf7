/** The option `quotas` of jobs, and dynamic rules for `permits` and `rate`. */
import { dynamicRules, refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { fixedWindow, limiter, slidingWindow, takeAll, tokenBucket } from 'holdfast/resilience'
import { describe, expect } from 'vitest'

import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { createJobSource } from '../../../../src/tools/console/work/jobs/source.ts'
import { range } from './helpers.ts'
import { type Fixture, hang, test } from './virtual-time.ts'

const hourMs = 3_600_000
const perSecond = (count, burst = count) => tokenBucket({ count, everyMs: 1_000, burst })
const perHour = (count) => tokenBucket({ count, everyMs: hourMs })
const limit = (node, rate, name = 'api') => limiter(node, name, { rate, outage: 'refuse' })

/** Jobs whose input is their cost. Each process that calls `define` adds its starts to one list. */
function metered({ nowMs }: Fixture, rate) {
  const starts = []
  function define(node, name = 'call', options = {}) {
    const api = limit(node, rate)
    const jobs = job(node, name, { quotas: (cost) => [[api, 'key', { cost }]], ...options })
    const start = (cost, { id, attempt, group }) =>
      void starts.push({ id, cost, attempt, group, atMs: nowMs() })
    return { api, jobs, worker: jobs.consume(start, { concurrency: 8, ttlMs: 2_000 }) }
  }
  return { starts, define, ids: () => starts.map(({ id }) => id) }
}

const backlog = (count, more = (_n) => ({})) =>
  range(count).map((n) => ({ id: `j${n}`, input: 1, ...more(n) }))

/** The most by which the costs in any interval exceed its refill. A token bucket keeps this within `burst`. */
function largestBurst(starts, perMs: number): number {
  let level = 0
  let largest = 0
  for (const [at, { cost, atMs }] of starts.entries()) {
    level = Math.max(0, level - (atMs - (starts[at - 1]?.atMs ?? atMs)) * perMs) + cost
    largest = Math.max(largest, level)
  }
  return largest
}

/** Watches the stores of a node. `calls` counts requests, and `hooks` run before them. */
function observedStores() {
  const calls = { exchanges: 0, leased: 0 }
  const hooks = { take: async () => {}, exchange: async (_exchange) => {} }
  async function observe(node) {
    const rates = await node.port('rates')
    const { take } = rates
    rates.take = (requests) => hooks.take().then(() => take.call(rates, requests))
    const { batch } = await node.port('jobs')
    const { exchange } = batch
    batch.exchange = async (requests, options) => {
      for (const request of requests) await hooks.exchange(request.exchange)
      const results = await exchange.call(batch, requests, options)
      calls.exchanges += 1
      for (const { taken = [] } of results) calls.leased += taken.length
      return results
    }
  }
  return { calls, hooks, observe }
}

describe('a backlog', () => {
  for (const groups of [1, 7, 220]) {
    test(`in ${groups} groups uses its quota, in order, and never exceeds it`, async (fixture) => {
      const { starts, define } = metered(fixture, perSecond(50, 10))
      const { jobs } = define(fixture.node)
      await jobs.beginAll(backlog(300, (n) => ({ group: `g${n % groups}`, input: 1 + (n % 3) })))
      await fixture.node.start()
      await fixture.pass(3_000)

      expect(starts.reduce((sum, { cost }) => sum + cost, 0)).toBeGreaterThan(10 + 0.95 * 150)
      expect(largestBurst(starts, 0.05)).toBeLessThan(11)
      expect(starts.filter(({ attempt }) => attempt !== 1)).toEqual([])
      for (const first of range(groups)) {
        const own = starts.filter(({ group }) => group === `g${first}`)
        expect(own.map(({ id }) => id)).toEqual(own.map((_, at) => `j${first + at * groups}`))
      }
    })
  }

  for (const window of [fixedWindow, slidingWindow]) {
    test(`of three processes and two names uses a ${window.name}`, async (fixture) => {
      const { starts, define } = metered(fixture, window({ count: 5, everyMs: 1_000 }))
      for (const name of ['a', 'b']) await job(fixture.node, name).beginAll(backlog(60))
      for (const name of ['a', 'a', 'b']) await fixture.deploy((node) => define(node, name))
      await fixture.pass(10_000)

      // A sliding window under constant load grants one less than its count.
      expect(starts.length).toBeGreaterThanOrEqual(window === fixedWindow ? 48 : 40)
      expect(starts.length).toBeLessThanOrEqual(55)
      expect(starts.filter(({ attempt }) => attempt !== 1)).toEqual([])
    })
  }

  test('over its quota stays waiting, and costs the same whatever its size', async (fixture) => {
    const { calls, observe } = observedStores()
    await observe(fixture.node)
    const { starts, define } = metered(fixture, perHour(1))
    const { jobs } = define(fixture.node)
    await jobs.beginAll(backlog(2_000))
    await fixture.node.start()
    await fixture.pass(1_000)
    const before = { ...calls }
    await fixture.pass(60_000)

    expect(starts.length).toBe(1)
    expect(calls.leased - before.leased).toBeLessThan(30)
    expect(calls.exchanges - before.exchanges).toBeLessThan(400)
    expect(await jobs.stats()).toMatchObject({ waiting: 1_999, delayed: 0, inFlight: 0 })
    const found = await jobs.find('j1')
    expect(found).toMatchObject({ status: 'waiting', attempt: 0, attempts: [] })
    expect(found.startedAtMs).toBeUndefined()
    expect(fixture.events('jobQuotaReached')[0]).toEqual({ name: 'call', limiter: 'api' })
  })

  test('of one tenant neither delays another, nor takes from their shared quota', async (fixture) => {
    const { node, pass } = fixture
    const shared = limit(node, perHour(100))
    const perTenant = limit(node, perHour(2), 'tenant')
    const jobs = job(node, 'call', {
      quotas: (plan, { group }) => [
        [shared, 'key'],
        [perTenant, group, { rate: plan === 'large' ? perHour(30) : undefined }],
      ],
    })
    jobs.consume(() => {})
    await jobs.beginAll(range(20).flatMap(() => [{ group: 'small' }, {}]))
    await jobs.beginAll(range(20).map(() => ({ input: 'large', group: 'large' })))
    await node.start()
    await pass(1_000)

    expect(await jobs.count({ status: 'completed', group: 'large' })).toBe(20)
    expect(await jobs.stats()).toMatchObject({ completed: 24, waiting: 36 })
    expect((await shared.take('key', { cost: 0 })).remaining).toBe(76)
  })

  test('in hundreds of closed groups is left alone, and hides no other group', async (fixture) => {
    const { node, pass } = fixture
    const { calls, observe } = observedStores()
    await observe(node)
    const api = limit(node, perHour(1))
    const jobs = job(node, 'call', { quotas: (isFree) => (isFree ? [] : [[api, 'key']]) })
    jobs.consume(() => {}, { concurrency: 50 })
    await jobs.beginAll(range(450).map((n) => ({ group: `g${n}` })))
    await node.start()
    await pass(10_000)
    const before = { ...calls }
    await pass(10_000)
    expect(calls.leased - before.leased).toBeLessThan(120)
    expect(calls.exchanges - before.exchanges).toBeLessThan(300)

    await jobs.beginAll(['a', 'g2x', 'z'].map((group) => ({ input: true, group })))
    await pass(1_000)
    expect(await jobs.stats()).toMatchObject({ completed: 4 })
  })
})

describe('a costly job is not starved by cheap ones', () => {
  const places = {
    'of its group': { name: 'call', group: 'cheap', priority: 1 },
    'of another group': { name: 'call', group: 'costly' },
    'of another name': { name: 'report' },
    'of another name in another process': { name: 'report', isApart: true },
  }
  for (const [title, { name, isApart, ...options }] of Object.entries(places)) {
    test(title, async (fixture) => {
      const { starts, define } = metered(fixture, perSecond(5, 40))
      await job(fixture.node, 'call').beginAll(backlog(150, () => ({ group: 'cheap' })))
      await fixture.deploy((node) => define(node))
      if (name !== 'call' && !isApart)
        await fixture.deploy((node) => [define(node), define(node, name)])
      else await fixture.deploy((node) => define(node, name))
      await fixture.pass(2_000)
      await job(fixture.node, name).begin(40, { id: 'costly', ...options })
      await fixture.pass(18_000)

      const at = starts.findIndex(({ id }) => id === 'costly')
      expect(starts[at]).toMatchObject({ attempt: 1 })
      expect(starts.length - at).toBeGreaterThan(10)
      expect(largestBurst(starts, 0.005)).toBeLessThan(41)
    })
  }

  test('and its reservation ends when its process is killed', async (fixture) => {
    const { starts, define } = metered(fixture, perSecond(10, 1_000))
    await job(fixture.node, 'call').beginAll([{ input: 1_000 }, ...backlog(300)])
    await fixture.deploy((node) => define(node))
    await job(fixture.node, 'report').begin(1_000)
    const costly = await fixture.deploy((node) => define(node, 'report'))
    await fixture.pass(8_000)
    const before = starts.length
    await fixture.pass(8_000)
    expect(starts.length).toBe(before)
    costly.kill()
    await fixture.pass(6_000)
    expect(starts.length).toBeGreaterThan(before + 100)
  })
})

describe('a job that waits', () => {
  async function waiting(fixture: Fixture, options = {}) {
    const made = metered(fixture, perHour(10))
    const defined = made.define(fixture.node, 'call', options)
    await defined.api.take('key', { cost: 8 })
    await defined.jobs.beginAll([
      { id: 'costly', input: 10 },
      { id: 'cheap', input: 1 },
    ])
    await fixture.node.start()
    await fixture.pass(2_000)
    expect(made.ids()).toEqual([])
    return { ...made, ...defined }
  }

  test('is overtaken by a higher priority', async (fixture) => {
    const { jobs, ids } = await waiting(fixture)
    await jobs.begin(1, { id: 'urgent', priority: 1 })
    await fixture.pass(5_000)
    expect(ids()).toEqual(['urgent'])
  })

  test('holds up nothing once it is cancelled', async (fixture) => {
    const { jobs, ids } = await waiting(fixture)
    await jobs.cancel('costly')
    await fixture.pass(5_000)
    expect(ids()).toEqual(['cheap'])
  })

  test('starts at once after a reset, and uses up no `rate`', async (fixture) => {
    const { api, ids } = await waiting(fixture, { rate: perHour(2) })
    await fixture.pass(30_000)
    await api.reset('key')
    await fixture.pass(100)
    expect(ids()).toEqual(['costly'])
  })

  test('holds up other names only while its worker runs', async (fixture) => {
    const { define, worker, ids } = await waiting(fixture)
    await define(fixture.node, 'other').jobs.begin(1, { id: 'other' })
    await fixture.node.start()
    await fixture.pass(1_000)
    expect(ids()).toEqual([])
    await worker.stop()
    await fixture.pass(1_500)
    expect(ids()).toEqual(['other'])
  })

  test('is shown in the console with its limiter', async (fixture) => {
    const { api, jobs } = await waiting(fixture)
    const source = createJobSource(fixture.node, 'job')
    expect((await source.show('call', 'cheap')).notes).toEqual([expect.stringContaining('"api"')])
    expect((await source.names())[0].health.quotas).toEqual(['api'])
    await api.reset('key')
    await jobs.cancel('cheap')
    await fixture.pass(8_000)
    expect((await source.names())[0].health.quotas).toBeUndefined()
  })

  test('keeps its due time, and its refusal is still not-applied', async ({ node, pass }) => {
    const api = limit(node, perSecond(1))
    const jobs = job(node, 'call', { quotas: () => [[api, 'key']] })
    const dueTimes = []
    jobs.consume(
      (_, { dueAtMs, createdAtMs }) => dueTimes.push(dueAtMs - createdAtMs) && refuse('no'),
    )
    await jobs.beginAll(backlog(2))
    await node.start()
    await pass(2_000)
    expect(dueTimes).toEqual([0, 0])
    expect((await jobs.find('j1')).error.outcome).toBe('not-applied')
  })
})

test('each retry takes its quotas, and only attempts that ran count', async ({ node, nowMs }) => {
  const api = limit(node, perSecond(1))
  const jobs = job(node, 'call', { quotas: () => [[api, 'key']] })
  const starts = []
  jobs.consume(
    (_, { attempt }) => {
      starts.push([attempt, Math.round(nowMs() / 1_000 - beganS)])
      throw new Error('no')
    },
    { backoff: { baseMs: 0, capMs: 0 } },
  )
  await node.start()
  const beganS = nowMs() / 1_000
  await jobs.run(0, { id: 'a', attemptsMax: 3 })
  expect(starts).toEqual(range(3).map((n) => [n + 1, n]))
  expect((await jobs.find('a')).attempts.map(({ error }) => error.message)).toEqual([
    'no',
    'no',
    'no',
  ])
})

test('a block stops all names in all processes', async (fixture) => {
  const { starts, define } = metered(fixture, perSecond(100))
  for (const name of ['a', 'b']) await fixture.deploy((node) => define(node, name))
  await limit(fixture.node, perSecond(100)).block('key', { forMs: 20_000 })
  await job(fixture.node, 'a').beginAll(backlog(3))
  await job(fixture.node, 'b').beginAll(backlog(3, () => ({ input: 0 })))
  await fixture.pass(19_900)
  expect(starts).toEqual([])
  await fixture.pass(500)
  expect(starts.length).toBe(6)
})

describe('while the limiter is asked', () => {
  async function asking(fixture: Fixture, options?: object) {
    const made = metered(fixture, perHour(10))
    const { hooks, observe } = observedStores()
    const deployed = await fixture.deploy((node) => made.define(node))
    await observe(deployed.node)
    hooks.take = () => sleep(deployed.node.runtime.timers, 500)
    const jobs = job(fixture.node, 'call')
    await jobs.begin(4, { id: 'a', ...options })
    while ((await jobs.find('a')).status !== 'running') await fixture.pass(10)
    const remaining = async () =>
      (await limit(fixture.node, perHour(10)).take('key', { cost: 0 })).remaining
    return { ...made, deployed, jobs, hooks, remaining }
  }

  for (const options of [{}, { attemptsMax: 1 }]) {
    test(`a crash uses no attempt of a job with ${JSON.stringify(options)}`, async (fixture) => {
      const { deployed, define, starts, jobs } = await asking(fixture, options)
      deployed.kill()
      await fixture.deploy((node) => define(node))
      await jobs.wait('a')
      expect(starts).toMatchObject([{ attempt: 1 }])
      expect((await jobs.find('a')).attempts).toEqual([])
    })
  }

  test('a cancellation gives the quota back', async (fixture) => {
    const { jobs, starts, remaining } = await asking(fixture)
    await jobs.cancel('a')
    await fixture.pass(2_000)
    expect([starts, await remaining()]).toEqual([[], 10])
  })

  test('so does a shutdown', async (fixture) => {
    const { deployed, jobs, starts, remaining } = await asking(fixture)
    await deployed.node.stop()
    expect([starts, await remaining()]).toEqual([[], 10])
    expect(await jobs.find('a')).toMatchObject({ status: 'waiting', attempt: 0 })
  })
})

test('a stall of the job store is not followed by a burst', async (fixture) => {
  const { hooks, observe } = observedStores()
  await observe(fixture.node)
  const { starts, define } = metered(fixture, perSecond(4))
  await define(fixture.node).jobs.beginAll(backlog(30))
  hooks.exchange = async ({ writes }) => {
    if (writes.length === 0) return
    hooks.exchange = async () => {}
    await fixture.pass(1_200)
  }
  await fixture.node.start()
  await fixture.pass(4_000)
  expect(starts.length).toBeGreaterThan(10)
  expect(largestBurst(starts, 0.004)).toBeLessThan(4.5)
})

for (const [outage, startsInOutage] of [
  ['refuse', 0],
  ['allow', 20],
] as const) {
  test(`in an outage of the limiter, '${outage}' decides`, async ({ node, pass }) => {
    const { hooks, observe } = observedStores()
    await observe(node)
    hooks.take = hang
    const api = limiter(node, 'api', { rate: perSecond(10), outage })
    const jobs = job(node, 'call', { quotas: () => [[api, 'key']] })
    const starts = []
    jobs.consume((_, { id, attempt }) => void starts.push([id, attempt]), { concurrency: 4 })
    await jobs.beginAll(backlog(20))
    await node.start()
    await pass(20_000)
    expect(starts.length).toBe(startsInOutage)
    hooks.take = async () => {}
    await pass(5_000)
    expect(starts).toEqual(range(20).map((n) => [`j${n}`, 1]))
  })
}

test('an invalid quota fails its job with the reason, and stops no other', async ({ node }) => {
  const api = limit(node, perSecond(10))
  const cases = {
    'no plan': () => {
      throw new Error('no plan')
    },
    'returned a promise': async () => Promise.reject(new Error('late')),
    'returned undefined': () => {},
    'expected [limiter, key]': () => [api, 'key'],
    'key of "api"': () => [[api]],
    'cost of "api" is 11': () => [[api, 'key', { cost: 11 }]],
    'cost of "api" is 0.5': () => [[api, 'key', { cost: 0.5 }]],
    'cost of "api" is undefined': () => [[api, 'key', { cost: undefined }]],
    'the limit of "api"': () => [[api, 'key', { weight: 2 }]],
    'listed twice': () => range(2).map(() => [api, 'key']),
  }
  const jobs = job(node, 'call', { quotas: (input) => (input in cases ? cases[input]() : []) })
  jobs.consume(() => 'ran', { concurrency: 20 })
  await node.start()
  const inputs = Object.keys(cases)
  const [valid, ...ends] = await Promise.all(['valid', ...inputs].map((input) => jobs.run(input)))
  expect(valid).toEqual({ status: 'completed', result: 'ran' })
  for (const [at, { error }] of ends.entries()) {
    expect(error.outcome).toBe('invalid')
    expect(error.message).toContain('quotas of job "call"')
    expect(error.message).toContain(inputs[at])
  }
})

test('quotas get the input as the handler does, and never let an unparsed one pass', async ({
  node,
}) => {
  const api = limit(node, perHour(10))
  let parses = 0
  async function validate(text) {
    if (++parses === 1) return { issues: [{ message: 'not yet' }] }
    return { value: Number(text) }
  }
  const schema = { '~standard': { version: 1, vendor: 'test', validate } }
  const jobs = job(node, 'call', { schema, quotas: (cost) => [[api, 'key', { cost }]] })
  parses = 1
  await jobs.beginAll([
    { id: 'a', input: '2' },
    { id: 'b', input: '3' },
  ])
  parses = 0
  jobs.consume(() => {})
  await node.start()
  expect([(await jobs.wait('a')).status, (await jobs.wait('b')).status]).toEqual([
    'failed',
    'completed',
  ])
  expect((await api.take('key', { cost: 0 })).remaining).toBe(7)
})

test('the option is checked, and refused for a workflow', async ({ node }) => {
  expect(() => job(node, 'a', { quotas: [] })).toThrow(/quotas of the job "a"/)
  expect(() => workflow(node, 'b', { quotas: () => [] }, async () => {})).toThrow(/flow\.run/)
})

test('an entry of takeAll has its own cost', async ({ node }) => {
  const api = limit(node, perHour(10))
  await takeAll(
    [
      [api, 'a', { cost: 7 }],
      [api, 'b'],
    ],
    { cost: 2 },
  )
  const left = await Promise.all(['a', 'b'].map((key) => api.take(key, { cost: 0 })))
  expect(left.map(({ remaining }) => remaining)).toEqual([3, 8])
})

describe('a dynamic rule', () => {
  test('changes a quota', async (fixture) => {
    const rules = dynamicRules(fixture.node)
    const { starts, define } = metered(fixture, perHour(1))
    await define(fixture.node).jobs.beginAll(backlog(10))
    await fixture.node.start()
    await fixture.pass(1_000)
    await rules.set('limiter/api', { count: 100, everyMs: 1_000 })
    await fixture.pass(500)
    expect(starts.length).toBe(10)
  })

  test('sets, raises and removes the permits of a job', async ({ node, pass }) => {
    const rules = dynamicRules(node)
    const jobs = job(node, 'call')
    jobs.consume(hang, { concurrency: 20 })
    await node.start()
    async function runningAfter(change: Promise<unknown>) {
      await change
      await jobs.beginAll(range(10).map((n) => ({ group: `g${n % 2}` })))
      await pass(100)
      return jobs.count({ status: 'running' })
    }
    expect(await runningAfter(rules.set('job/call', { permits: 2 }))).toBe(2)
    expect(await runningAfter(rules.set('job/call', { permits: 9, 'groups.permits': 3 }))).toBe(6)
    expect(await runningAfter(rules.unset('job/call'))).toBe(20)
    await expect(rules.set('job/call', { permits: 0 })).rejects.toThrow(/permits is 0/)
    await expect(rules.set('job/call', { count: 1 })).rejects.toThrow(/no option "count"/)
  })

  test('changes the rates of a workflow', async ({ node, pass }) => {
    const rules = dynamicRules(node)
    const options = { rate: perHour(1), groups: { rate: perHour(2) } }
    const runs = workflow(node, 'order', options, async () => {})
    await runs.beginAll(range(10).map(() => ({ input: 0 })))
    await node.start()
    async function completedAfter(values) {
      await rules.set('workflow/order', values)
      await pass(3_000)
      return runs.count({ status: 'completed' })
    }
    expect(await completedAfter({ count: 10, everyMs: 1_000 })).toBe(2)
    expect(await completedAfter({ 'groups.count': 10, 'groups.everyMs': 1_000 })).toBe(10)
  })
})

describe('refund of the context', () => {
  for (const rate of [fixedWindow, slidingWindow])
    test(`credits only the ${rate.name} that paid, and no more than it paid`, async (fixture) => {
      const { node } = fixture
      const { timers, clock } = node.runtime
      const api = limit(node, rate({ count: 10, everyMs: hourMs }))
      const left = async () => (await api.take('key', { cost: 0 })).remaining
      const jobs = job(node, 'call', { quotas: () => [[api, 'key', { cost: 4 }]] })
      jobs.consume(async (isLate, { refund }) => {
        expect(() => refund(api, 'other', { cost: 1 })).toThrow('names no quota of this job')
        if (isLate) await sleep(timers, hourMs - (clock.wallMs() % hourMs) + 10)
        await api.take('key', { cost: isLate ? 1 : 2 })
        const before = await left()
        for (const cost of [3, 3, -1]) await refund(api, 'key', { cost })
        return (await left()) - before
      })
      await node.start()
      expect(await jobs.run(false)).toMatchObject({ result: 4 })
      expect(await jobs.run(true)).toMatchObject({ result: 0 })
    })
})
