/**
 * What a callback returns is never mistaken for success, and a value is taken when it is passed.
 */
import { describe, expect, it } from 'vitest'
import { schedule } from '../../src/api/compute.ts'
import { cache, searchIndex, sessions } from '../../src/api/data.ts'
import { queue, topic } from '../../src/api/messaging.ts'
import { client, procedure, serve, service } from '../../src/api/services.ts'
import { byValue, idempotency, saga, tcc } from '../../src/api/transactions.ts'
import { sleep } from '../../src/core/runtime/sleep.ts'
import { refuse } from '../../src/index.ts'
import { withNode } from '../../src/testing/with-node.ts'

const wait = (node, ms) => sleep(node.runtime.timers, ms)
const ignore = () => {}
const once = { concurrency: 1, attemptsMax: 1 }
const everySecond = { cron: '* * * * * *', timeZone: 'UTC' }
const bank = service('bank', { procedures: { echo: procedure() } })

async function eventsOf(wanted, body) {
  const events = []
  const event = (name, fields) => name === wanted && events.push(fields)
  await withNode(async ({ node }) => body(node), { observe: [{ event }] })()
  return events
}

const kinds = {
  queue(node) {
    const orders = queue(node, 'orders')
    return { sender: orders, reader: orders }
  },
  topic(node) {
    const orders = topic(node, 'orders', { partitions: 1 })
    return { sender: orders, reader: orders.group('mail') }
  },
}

describe('an async predicate is awaited', () => {
  it.each(Object.entries(kinds))('redrive of a %s', (_, make) =>
    withNode(async ({ node }) => {
      const { sender, reader } = make(node)
      reader.consume(() => refuse('no'), once)
      await node.start()
      await sender.sendAll([{ payload: 1 }, { payload: 2 }, { payload: 3 }])
      await wait(node, 1_000)
      expect(await reader.redrive(async ({ payload }) => payload === 2)).toBe(1)
    })(),
  )

  it(
    'isRisky of byValue',
    withNode(async ({ node }) => {
      const definition = (name) => saga(node, name, { version: 1 }).step('way', { run: () => name })
      const pay = byValue({
        isRisky: async (cents) => cents > 100,
        risky: definition('risky'),
        otherwise: definition('plain'),
      })
      expect((await pay.run(1, { id: 'a' })).results.way).toBe('plain')
    }),
  )
})

describe('a returned refusal', () => {
  it(
    'rejects get of a cache, and is not cached',
    withNode(async ({ node }) => {
      const results = [refuse('no such account'), 7]
      const rows = cache(node, 'rows', { freshMs: 60_000, load: async () => results.shift() })
      await expect(rows.get('a')).rejects.toMatchObject({ code: 'refused' })
      expect(await rows.get('a')).toBe(7)
    }),
  )

  it('fails a scheduled run', async () => {
    const events = await eventsOf('scheduledRunFailed', async (node) => {
      schedule(node, 'bill', { ...everySecond, run: () => refuse('no rates') })
      await node.start()
      await wait(node, 2_500)
    })
    expect(events[0]?.error).toContain('no rates')
  })

  it.each([
    ['a bigint', { cents: 5n }, { cents: '5' }],
    ['too much text', { text: 'x'.repeat(100_000) }, { truncated: true }],
  ])('is replayed with details that hold %s', (_, details, replayed) =>
    withNode(async ({ node }) => {
      const charges = idempotency(node, 'charge', { ttlMs: 10_000 })
      const charge = () => charges.run('a', 1, () => refuse('no', details)).catch((error) => error)
      await charge()
      expect((await charge()).details).toEqual(replayed)
    })(),
  )
})

describe.each([
  ['a generator', function* () {}],
  ['an async generator', async function* () {}],
])('%s, whose body would never run, is rejected', (_, work) => {
  const steps = { try: ignore, confirm: ignore, cancel: ignore }
  it.each(
    Object.entries({
      consume: (node) => queue(node, 'a').consume(work, once),
      consumeAll: (node) => queue(node, 'a').consumeAll(work, { batchMax: 1 }),
      'consume of a topic': (node) => kinds.topic(node).reader.consume(work, once),
      schedule: (node) => schedule(node, 'a', { ...everySecond, run: work }),
      step: (node) => saga(node, 'a', { version: 1 }).step('a', { run: work }),
      compensation: (node) =>
        saga(node, 'a', { version: 1 }).step('a', { run: ignore, compensate: work }),
      confirm: (node) => tcc(node, 'a', { version: 1 }).step('a', { ...steps, confirm: work }),
      idempotency: (node) => idempotency(node, 'a', { ttlMs: 10_000 }).run('a', 1, work),
      save: (node) => cache(node, 'a', { freshMs: 1, load: ignore, save: work }),
    }),
  )('by %s', (_, use) =>
    withNode(async ({ node }) => {
      await expect(async () => use(node)).rejects.toThrow(/is a generator function/)
    })(),
  )
})

it(
  'a batch handler that returns bare promises fails without an unhandled rejection',
  withNode(async ({ node }) => {
    const orders = queue(node, 'orders')
    const handler = (batch) => batch.map(() => Promise.reject(new Error('declined')))
    orders.consumeAll(handler, { batchMax: 2, attemptsMax: 1 })
    await node.start()
    await orders.send(1)
    await wait(node, 1_000)
    expect((await orders.stats()).dead).toBe(1)
  }),
)

/** Each row calls `change` right after it has passed the value, and returns what arrived. */
const writers = {
  async 'the first call of a client'(node, value, change) {
    serve(node, bank, { echo: (input) => input })
    await node.start()
    return change(client(node, bank, { timeoutMs: 5_000 }).echo(value))
  },
  async 'a write-behind cache'(node, value, change) {
    const options = { freshMs: 1_000, saveEveryMs: 60_000, load: ignore, save: ignore }
    const rows = cache(node, 'rows', options)
    await change(rows.set('a', value))
    return rows.get('a')
  },
  async 'a write-through cache'(node, value, change) {
    const saved = []
    const save = async (_, row) => void saved.push(row)
    await change(cache(node, 'rows', { freshMs: 1_000, load: ignore, save }).set('a', value))
    return saved[0]
  },
  async 'a search index'(node, value, change) {
    const index = searchIndex(node, 'payees', { fields: { name: 'text' } })
    await change(index.set('a', value))
    await wait(node, 2_000)
    return (await index.find('ann')).hits[0]?.document
  },
  async 'a session'(node, value, change) {
    return (await change(sessions(node, 'visits', { idleMs: 1_000 }).create(value))).data
  },
}

it.each(Object.entries(writers))('%s takes a value as it was at the call', (_, write) =>
  withNode(async ({ node }) => {
    const value = { name: 'ann' }
    const change = (pending) => {
      value.name = 'bob'
      return pending
    }
    expect(await write(node, value, change)).toEqual({ name: 'ann' })
  })(),
)

it(
  'a signal ends the first call of a client while the registry opens',
  withNode(async ({ node }) => {
    const frozen = Object.create(node, { port: { value: () => new Promise(ignore) } })
    const caller = new AbortController()
    const call = client(frozen, bank, { timeoutMs: 5_000 }).echo(1, { signal: caller.signal })
    const failure = call.catch((error) => error)
    await wait(node, 100)
    caller.abort()
    expect(await Promise.race([failure, wait(node, 100)])).toMatchObject({
      code: 'cancelled',
      outcome: 'not-applied',
    })
  }),
)

it(
  'refuses a listener that Holdfast would never call, and accepts those of the application',
  withNode(async ({ node }) => {
    expect(() => node.on('scheduledRunFailed', ignore)).toThrow('only to observers')
    expect(() => node.on('transactionParkd', ignore)).toThrow('did you mean "transactionParked"')
    for (const name of ['transactionParked', 'cartAbandoned', 'alertCreated', 'message'])
      node.on(name, ignore)
  }),
)
