import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { mapReduce, schedule } from '../../../src/api/compute.ts'
import { configuration, election, lock } from '../../../src/api/coordination.ts'
import { cache, sessions, store } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import { queue, topic, transactionalMessage, webhook } from '../../../src/api/messaging.ts'
import { fixedWindow, limiter } from '../../../src/api/resilience.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { client, procedure, serve, service, upstream } from '../../../src/api/services.ts'
import { saga, tcc } from '../../../src/api/transactions.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { addressOf } from '../../../src/features/messaging/outbox/destination.ts'
import { withNode } from '../../../src/testing/with-node.ts'

const singleton = (body: Parameters<typeof withNode>[0]) => withNode(body, { singleton: true })
const pass = (node: HoldfastNode, ms: number) => sleep(node.runtime.timers, ms)

describe('a singleton node', () => {
  it(
    'is returned again until it stops',
    singleton(async ({ node, another }) => {
      expect(another()).toBe(node)
      const stopping = node.stop()
      const next = another()
      expect(next).not.toBe(node)
      await stopping
      expect(another()).toBe(next)
      await next.stop()
    }),
  )

  it(
    'refuses other options, unless it could not start',
    singleton(async ({ another }) => {
      expect(() => another({ otherwise: sqlite('/other.db') })).toThrow(/option otherwise/)
      expect(() => another({ secrets: ['unencrypted'] })).toThrow(/secrets/)
      const open = () => Promise.reject(new Error('no such host'))
      const failed = another({ namespace: 'b', otherwise: { ...sqlite('/wrong.db'), open } })
      job(failed, 'mail').consume(() => {})
      await expect(failed.start()).rejects.toThrow('no such host')
      const repaired = another({ namespace: 'b' })
      expect(repaired).not.toBe(failed)
      await Promise.all([repaired.stop(), failed.stop()])
    }),
  )

  it(
    'keeps the workers when a name is only defined again',
    singleton(async ({ node }) => {
      job(node, 'mail', { schema: z.string() }).consume(() => 'sent')
      workflow(node, 'flow', { version: 1 }, () => 'old')
      await node.start()
      const mail = job(node, 'mail', { schema: z.string() })
      const flow = workflow(node, 'flow', { concurrency: 0 }, () => 'new')
      expect(await mail.run('ann')).toMatchObject({ result: 'sent' })
      expect(await flow.run(null)).toMatchObject({ result: 'new' })
    }),
  )

  it(
    'lets loads, calls and held locks outlast their definition',
    singleton(async ({ node }) => {
      const define = (version: number) => {
        const slow = async (key: unknown) =>
          pass(node, key === 'slow' ? 30_000 : 0).then(() => version)
        const api = service('api', { procedures: { get: procedure() } })
        serve(node, api, { get: slow })
        return {
          api: client(node, api, { timeoutMs: 60_000 }),
          prices: cache(node, 'prices', { freshMs: 1_000, timeoutMs: 60_000, load: slow }),
          guard: lock(node, 'guard', { ttlMs: 1_000 * version }),
        }
      }
      const { api, prices, guard } = define(1)
      await node.start()
      const held = await guard.acquire('a')
      const slow = Promise.all([api.get('slow'), prices.get('slow')])
      await pass(node, 500)
      define(2)
      await node.start()
      for (let call = 0; call < 20; call += 1) {
        expect(await Promise.all([api.get('a'), prices.get('a')])).toEqual([2, 2])
        await pass(node, 50)
      }
      expect(await slow).toEqual([1, 1])
      expect(held.isHeld()).toBe(true)
    }),
  )

  it(
    'gives a new worker the slots that the old one does not use',
    singleton(async ({ node }) => {
      const mail = job(node, 'mail')
      mail.consume(() => pass(node, 60_000), { concurrency: 2 })
      await node.start()
      const { id } = await mail.begin(null)
      await pass(node, 500)
      mail.consume(() => 'new', { concurrency: 2 })
      expect(await mail.run(null)).toMatchObject({ result: 'new' })
      expect(await mail.find(id)).toMatchObject({ status: 'running' })
    }),
  )
})

it(
  'a worker that is replaced during an outage starts after it',
  singleton(async ({ node }) => {
    const define = (version: number) => workflow(node, 'flow', {}, () => version)
    const flow = define(1)
    await node.start()
    const { port } = node
    Object.assign(node, { port: () => Promise.reject(new UnavailableError('down')) })
    for (const version of [2, 3]) {
      define(version)
      await pass(node, 20_000)
    }
    Object.assign(node, { port })
    const { id } = await flow.begin(null)
    await pass(node, 10_000)
    expect(await flow.find(id)).toMatchObject({ result: 3 })
    expect(await flow.workers()).toHaveLength(1)
  }),
)

it.each([
  ['replace', '+1 -1 +2 -2 +2'],
  ['allow', '+1 +2 -1 +2'],
  ['forbid', '+1 -1 +2'],
] as const)('overlap: %s holds while a schedule is replaced', (overlap, expected) =>
  singleton(async ({ node }) => {
    const log: string[] = []
    const define = (version: number) =>
      schedule(node, 'sync', {
        cron: '* * * * *',
        timeZone: 'UTC',
        overlap,
        async run({ signal }) {
          log.push(`+${version}`)
          await sleep(node.runtime.timers, 100_000, { signal }).catch(() => {})
          log.push(`-${version}`)
        },
      })
    define(1)
    await node.start()
    while (log.length === 0) await pass(node, 1_000)
    define(2)
    await pass(node, 70_000)
    expect(log.includes('+2')).toBe(overlap !== 'forbid')
    await pass(node, 60_000)
    expect(log.join(' ')).toBe(expected)
  })(),
)

const secrets = [`whsec_${'A'.repeat(32)}`]

it.each<[string, (node: HoldfastNode) => unknown]>([
  ['webhook', (node) => webhook(node, 'a', { secrets, schema: z.string() })],
  [
    'message',
    (node) => transactionalMessage(node, 'a', { to: queue(node, 'b'), checkBack: () => 'commit' }),
  ],
  ['computation', (node) => mapReduce(node, 'a', { map: () => [], reduce: () => 0 })],
])('sagas still run after a %s is replaced', (_, define) =>
  singleton(async ({ node }) => {
    const order = saga(node, 'order', { version: 1 }).step('a', { run() {}, compensate() {} })
    define(node)
    await node.start()
    define(node)
    await pass(node, 2_000)
    await node.start()
    expect(await order.run(1)).toMatchObject({ status: 'committed' })
  })(),
)

it('copies of a module recognize the values that they pass to each other', async () => {
  const copies = (path: string) =>
    Promise.all(
      ['a', 'b'].map((copy) => import(`${import.meta.dirname}/../../../src/${path}?${copy}`)),
    )
  const [coordinator, branch] = await copies('features/transactions/remote/wire.ts')
  expect(branch.toBody).not.toBe(coordinator.toBody)
  expect(branch.toBody(new coordinator.JsonText('1'))).toBe('1')
  const [feature, adapter] = await copies('core/values/schema.ts')
  const mismatch = await feature.parseForApplication(z.string(), 1, 'a').catch(adapter.mismatchOf)
  expect(mismatch).toMatchObject({ value: 1 })
})

type Work = (input: unknown, context: { attempt: number; signal: AbortSignal }) => Promise<void>
const one = { concurrency: 1 }
const grouped = (name: string) => (node: HoldfastNode, work: Work) => {
  const events = topic(node, name, { schema: z.string(), partitions: 1 })
  events.group('all').consume(work, one)
  return events.send
}
const consumers: Record<string, (node: HoldfastNode, work: Work) => (input: string) => unknown> = {
  job(node, work) {
    const mail = job(node, 'mail', { schema: z.string() })
    mail.consume(work, one)
    return mail.begin
  },
  workflow: (node, work) =>
    workflow(node, 'flow', one, (input: string, flow) =>
      flow.step('a', (step) => work(input, step)),
    ).begin,
  queue(node, work) {
    const orders = queue(node, 'orders', { schema: z.string() })
    orders.consume(work, one)
    return orders.send
  },
  topic: grouped('events'),
  'topic with a dot': grouped('shop.events'),
}

describe.each(Object.entries(consumers))('the replaced worker of a %s', (_, define) => {
  async function replaceWhileBusy(node: HoldfastNode) {
    const log: string[] = []
    const work =
      (version: number): Work =>
      async (input, { attempt, signal }) => {
        log.push(`${version} began ${input}, attempt ${attempt}`)
        await sleep(node.runtime.timers, 20_000, { signal })
        log.push(`${version} ended ${input}`)
      }
    const send = define(node, work(1))
    await node.start()
    await send('a')
    await pass(node, 3_000)
    define(node, work(2))
    define(node, work(3))
    await node.start()
    await send('b')
    return log
  }

  it(
    'finishes long work once, within the concurrency',
    singleton(async ({ node }) => {
      const log = await replaceWhileBusy(node)
      await pass(node, 50_000)
      expect(log).toEqual([
        '1 began a, attempt 1',
        '1 ended a',
        '3 began b, attempt 1',
        '3 ended b',
      ])
    }),
  )

  it(
    'obeys the deadline of node.stop()',
    singleton(async ({ node }) => {
      const log = await replaceWhileBusy(node)
      await node.stop({ drainMs: 100 })
      await pass(node, 50_000)
      expect(log).toEqual(['1 began a, attempt 1'])
    }),
  )
})

function evaluate(node: HoldfastNode, version: number, log: string[]) {
  const note = (name: string) => (): number => log.push(`${name} ${version}`)
  const schema = z.number()
  const mail = job(node, 'mail', { schema })
  mail.consume(note('job'))
  mail.on('completed', note('listener a'))
  mail.on('completed', note('listener b'))
  node.on('leaseLost', note('node listener'))
  const orders = queue(node, 'orders', { schema })
  orders.consume(note('queue'), one)
  const events = topic(node, 'events', { schema, partitions: 1 })
  events.group('all').consume(note('topic'), one)
  const api = service('api', { procedures: { get: procedure() } })
  serve(node, api, { get: note('service') })
  election(node, 'leader', { ttlMs: 5_000 }).lead(
    ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)),
  )
  schedule(node, 'report', { cron: '0 3 1 6 *', timeZone: 'UTC', missed: 'skip', run() {} })
  const source = { freshMs: 1_000, load: note('load'), saveEveryMs: 100 }
  return {
    mail,
    orders,
    events,
    api: client(node, api, { timeoutMs: 5_000, interceptors: [(call, next) => next(call)] }),
    nightly: schedules(node, 'nightly', { to: mail }),
    flow: workflow(node, 'flow', {}, (_, flow) => flow.step('a', note('workflow'))),
    order: saga(node, 'order', { version: 1 }).step('a', { run: note('saga'), compensate() {} }),
    pay: tcc(node, 'pay', { version: 1 }).step('a', {
      try: note('tcc'),
      confirm() {},
      cancel() {},
    }),
    prices: cache<number>(node, 'prices', { ...source, save: async () => void note('save')() }),
    codes: store(node, 'codes', { schema }),
    billing: upstream(node, 'billing', { endpoints: [`127.0.0.1:${version}`], timeoutMs: 1_000 }),
    logins: sessions(node, 'logins', { schema, idleMs: 60_000 }),
    settings: configuration(node, 'settings', { schema, initial: 1 }),
    limit: limiter(node, 'limit', {
      rate: fixedWindow({ count: version, everyMs: 60_000 }),
      outage: 'refuse',
    }),
  }
}

function countTimers(base: Runtime): { runtime: Runtime; pending: Set<unknown> } {
  const pending = new Set<unknown>()
  const schedule: Runtime['timers']['schedule'] = (delayMs, callback, options) => {
    const timer = base.timers.schedule(delayMs, () => pending.delete(timer) && callback(), options)
    pending.add(timer)
    return { cancel: () => void (pending.delete(timer) && timer.cancel()) }
  }
  return { runtime: { ...base, timers: { ...base.timers, schedule } }, pending }
}

it(
  'after a hundred reloads the first handles run the last code, and no timer is left over',
  withNode(async ({ node: other, another }) => {
    const { runtime, pending } = countTimers(other.runtime)
    const log: string[] = []
    const failures: unknown[] = []
    const event = (name: string, fields: unknown) =>
      /Failed|Lost/.test(name) && failures.push([name, fields])
    const open = () => another({ singleton: true, runtime, observe: [{ event }] })
    const node = open()
    const first = evaluate(node, 1, log)
    await node.start()
    await first.settings.update(() => 7)
    await pass(node, 15_000)
    const timersBefore = pending.size
    for (let version = 2; version <= 100; version += 1) {
      evaluate(open(), version, log)
      expect(first.settings.current()).toBe(7)
      if (version % 3 !== 0) await node.start()
    }
    await pass(node, 15_000)
    expect(pending.size).toBeLessThan(timersBefore + 10)

    await first.nightly.set('a', { everyMs: 3_000, input: 1 })
    await Promise.all([first.orders.send(1), first.events.send(1), first.api.get(1)])
    await Promise.all([first.flow.run(1), first.order.run(1), first.pay.run(1)])
    await Promise.all([first.prices.get('a'), first.prices.set('b', 1), first.logins.create(1)])
    expect(await first.limit.take('a')).toMatchObject({ remaining: 99 })
    await first.codes.set('a', 1)
    for await (const entry of first.codes.list()) expect(entry).toEqual({ key: 'a', value: 1 })
    expect(await first.billing.run(({ address }) => address)).toBe('127.0.0.1:100')
    node.emit('leaseLost', { name: 'a', key: 'a', reason: 'a' })
    await pass(node, 5_000)
    const names =
      'job,listener a,listener b,load,node listener,queue,saga,save,service,tcc,topic,workflow'
    expect(log.sort()).toEqual(names.split(',').map((name) => `${name} 100`))
    expect(await first.mail.workers()).toHaveLength(1)
    expect(addressOf(node, first.orders)).toBe('queue/orders')
    await node.stop()
    expect(failures).toEqual([])
    await expect(first.orders.send(1)).rejects.toMatchObject({ code: 'closed' })
  }),
)
