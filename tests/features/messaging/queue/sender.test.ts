/** Sending: limits, order, room, and what an error says. */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { QueueStore } from '../../../../src/core/ports/queue-store.ts'
import type { Schema } from '../../../../src/core/values/schema.ts'
import { type Queue, queue } from '../../../../src/features/messaging/queue/queue.ts'
import { changedQueues } from '../../../../src/testing/changed-queues.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const passMs = (node: HoldfastNode, ms: number): Promise<void> => sleep(node.runtime.timers, ms)

/** Takes all that waits, in the order in which it comes. */
async function drained<Payload>(node: HoldfastNode, from: Queue<Payload>): Promise<Payload[]> {
  const seen: Payload[] = []
  const consumer = from.consume((payload) => void seen.push(payload), { concurrency: 1 })
  await node.start()
  await passMs(node, 10_000)
  await consumer.stop()
  return seen
}

describe('a full queue', () => {
  it(
    'QU-5: says so before anything is stored, and takes more when there is room',
    withNode(async ({ node }) => {
      const orders = queue<number>(node, 'orders', { lengthMax: 2 })
      await orders.sendAll([{ payload: 1 }, { payload: 2 }])
      await passMs(node, 1_000) // the length is looked at now and then
      await orders.send(3)
      await passMs(node, 1_000)
      const refused = { code: 'limit-exceeded', outcome: 'not-applied', details: { lengthMax: 2 } }
      await expect(orders.send(4)).rejects.toMatchObject(refused)
      await expect(orders.sendAll([{ payload: 4 }, { payload: 5 }])).rejects.toMatchObject(refused)
      await expect(orders.send(4, { waitMs: 3_000 })).rejects.toMatchObject(refused)
      const waiting = orders.send(6, { waitMs: 60_000 })
      expect(await drained(node, orders)).toEqual([1, 2, 3, 6])
      expect(await waiting).toHaveProperty('id')
    }),
  )

  it(
    'QU-5: a wait for room ends with its signal, and with the node',
    withNode(async ({ another }) => {
      const full = changedQueues('/test.db', () => ({ publish: async () => 'full' }))
      const node = another({ queues: full })
      const orders = queue<number>(node, 'orders')
      const user = new AbortController()
      const given = { signal: user.signal, waitMs: 60_000 }
      const [left, stopped] = [orders.send(1, given), orders.send(2, { waitMs: 60_000 })]
      const ends = [
        expect(left).rejects.toHaveProperty('code', 'cancelled'),
        expect(stopped).rejects.toHaveProperty('code', 'closed'),
      ]
      await passMs(node, 100)
      user.abort()
      await expect(orders.send(3, given)).rejects.toHaveProperty('code', 'cancelled')
      await node.stop()
      await Promise.all(ends)
      await expect(orders.send(4)).rejects.toHaveProperty('code', 'closed')
    }),
  )

  it(
    'only who names a limit sets it',
    withNode(async ({ node, another }) => {
      queue(node, 'orders', { lengthMax: 5 })
      await node.start()
      const other = another()
      await queue(other, 'orders').send(1)
      const store = await node.port('queues')
      expect(await store.declare('orders', {})).toMatchObject({ lengthMax: 5 })
      await other.stop()
    }),
  )
})

describe('sending again', () => {
  it(
    'QU-6: the same id is stored once, as long as it is remembered; without an id all are new',
    withNode(async ({ node }) => {
      const orders = queue<number>(node, 'orders', { retainMs: 60_000 })
      expect(await orders.send(1, { id: 'one' })).toEqual({ id: 'one' })
      await orders.send(1, { id: 'one' })
      await orders.sendAll([{ payload: 2 }, { payload: 2 }])
      expect(await drained(node, orders)).toEqual([1, 2, 2])
      await orders.send(1, { id: 'one' })
      await passMs(node, 60_000)
      await orders.send(3, { id: 'one' })
      expect(await drained(node, orders)).toEqual([3])
    }),
  )

  it(
    'coalesce: one that waits is enough; one sent while the first is handled is kept',
    withNode(async ({ node }) => {
      const pages = queue<string>(node, 'pages')
      const seen: string[] = []
      for (const text of ['first', 'second']) await pages.send(text, { id: 'home', coalesce: true })
      pages.consume(
        async (text) => {
          seen.push(text)
          await passMs(node, 1_000)
        },
        { concurrency: 1 },
      )
      await node.start()
      await passMs(node, 500)
      for (const text of ['third', 'fourth']) await pages.send(text, { id: 'home', coalesce: true })
      await passMs(node, 5_000)
      expect(seen).toEqual(['first', 'third'])
    }),
  )

  it(
    'QU-6: an unknown outcome names the ids, and which messages they are',
    withNode(async ({ another }) => {
      const lostResponse = (store: QueueStore): Partial<QueueStore> => ({
        async publish(name, message) {
          await store.publish(name, message)
          if (message.body !== '1') return 'stored'
          throw new Error('the answer was lost')
        },
      })
      const node = another({ queues: changedQueues('/test.db', lostResponse) })
      const orders = queue<number>(node, 'orders')
      await expect(orders.send(1, { id: 'one' })).rejects.toMatchObject({
        code: 'outcome-unknown',
        details: { ids: ['one'] },
      })
      await expect(orders.sendAll([{ payload: 0 }, { payload: 1 }])).rejects.toMatchObject({
        code: 'outcome-unknown',
        details: { ids: [expect.any(String)], indexes: [1] },
      })
      await node.stop()
    }),
  )

  it(
    'a batch of which some were refused says which; if all were, nothing has happened',
    withNode(async ({ another }) => {
      const unavailable = (store: QueueStore): Partial<QueueStore> => ({
        async publish(name, message) {
          if (message.body === '1') throw new UnavailableError('out of reach')
          return store.publish(name, message)
        },
      })
      const node = another({ queues: changedQueues('/test.db', unavailable) })
      const orders = queue<number>(node, 'orders')
      const batch = (...numbers: number[]) => numbers.map((payload) => ({ payload }))
      await expect(orders.sendAll(batch(1, 1))).rejects.toHaveProperty('code', 'unavailable')
      await expect(orders.sendAll(batch(0, 1, 0, 1))).rejects.toMatchObject({
        code: 'outcome-unknown',
        message: expect.stringContaining('were not stored, and the others were'),
        details: { indexes: [1, 3] },
      })
      expect(await orders.stats()).toMatchObject({ waiting: 2 })
      await node.stop()
    }),
  )
})

describe('order', () => {
  it(
    'KO-3: messages leave in the order of the calls, though some wait for their schema or for the store',
    withNode(async ({ node }) => {
      // Odd numbers need time to be checked.
      const schema: Schema<number> = {
        '~standard': {
          version: 1 as const,
          vendor: 'test',
          validate: (value) =>
            Number(value) % 2 === 0
              ? { value: Number(value) }
              : passMs(node, 50).then(() => ({ value: Number(value) })),
        },
      }
      const changes = queue(node, 'changes', { schema })
      const numbers = Array.from({ length: 20 }, (_, number) => number)
      const sent = numbers.map((number) => changes.send(number, { key: 'k' }))
      await passMs(node, 30)
      sent.push(changes.send(20, { key: 'k' }))
      await Promise.all(sent)
      expect(await drained(node, changes)).toEqual([...numbers, 20])
    }),
  )

  it(
    'urgent messages go first; QD-1: a delay is never cut short; QD-3: a delay of years is one',
    withNode(async ({ node }) => {
      const orders = queue<string>(node, 'orders')
      await orders.sendAll([
        { payload: 'first' },
        { payload: 'later', delayMs: 5_000 },
        { payload: 'urgent', urgent: true },
        { payload: 'in 30 years', delayMs: 30 * 365 * 86_400_000, id: 'far' },
      ])
      const seen: string[] = []
      orders.consume((text) => void seen.push(text), { concurrency: 1 })
      await node.start()
      await passMs(node, 4_900)
      expect(seen).toEqual(['urgent', 'first'])
      await passMs(node, 2_500)
      expect(seen).toEqual(['urgent', 'first', 'later'])
      expect(await orders.stats()).toMatchObject({ waiting: 1, delayed: 1, inFlight: 0, dead: 0 })
      expect(await orders.cancel('far')).toBe(true)
      expect(await orders.cancel('far')).toBe(false)
      expect((await orders.stats()).waiting).toBe(0)
    }),
  )
})

it(
  'defining a queue writes nothing; using it declares it once',
  withNode(async ({ another }) => {
    const calls: string[] = []
    const queues = changedQueues('/test.db', (store) => ({
      declare: (...declared) => {
        calls.push(declared[0])
        return store.declare(...declared)
      },
    }))
    const node = another({ queues })
    for (let round = 0; round < 20; round++) queue(node, 'orders')
    await passMs(node, 1_000)
    expect(calls).toEqual([])
    for (let round = 0; round < 20; round++) await queue<number>(node, 'orders').send(round)
    expect(calls).toEqual(['orders'])
    await node.stop()
  }),
)

it.each([
  ['key', 'orderByKey', (orders: Queue<number>) => orders.send(1, { key: 'k' })],
  ['id', 'onceRemembered', (orders: Queue<number>) => orders.send(1, { id: 'i' })],
  ['urgent', 'urgent', (orders: Queue<number>) => orders.send(1, { urgent: true })],
  ['delayMs', 'delay', (orders: Queue<number>) => orders.send(1, { delayMs: 1 })],
  ['cancel()', 'cancel', (orders: Queue<number>) => orders.cancel('i')],
] as const)('%s is refused by name where the engine has no %s', async (used, property, use) => {
  await withNode(async ({ another }) => {
    const queues = changedQueues('/test.db', ({ capabilities }) => ({
      capabilities: { ...capabilities, [property]: 'refused' },
    }))
    // It has no records either, over which the rest could be added.
    const node = another({ queues, records: queues as never })
    await expect(use(queue<number>(node, 'orders'))).rejects.toMatchObject({
      code: 'capability-missing',
      details: { queue: 'orders', feature: used, capability: property },
    })
    await node.stop()
  })()
})

const cyclic: object[] = []
cyclic.push(cyclic)
const headers = { 'x-death': 'a' }
it.each<[string, (node: HoldfastNode) => unknown]>([
  ['no name', (node) => queue(node, '')],
  ['half a letter', (node) => queue(node, '\ud800')],
  ['null as options', (node) => queue(node, 'q', null as never)],
  ['NaN as length', (node) => queue(node, 'q', { lengthMax: Number.NaN })],
  ['a schema that is none', (node) => queue(node, 'q', { schema: {} as never })],
  ['null as upgrade', (node) => queue(node, 'q', { upgrade: null as never })],
  ['an upgrade from itself', (node) => queue(node, 'q', { upgrade: { 1: String } })],
  ['followers that flee', (node) => queue(node, 'q', { followers: 'flee' as never })],
  ['no handler', (node) => queue(node, 'q').consume(null as never, null as never)],
  ['no options', (node) => queue(node, 'q').consume(() => {}, null as never)],
  ['half a pace', (node) => queue(node, 'q').consume(() => {}, { concurrency: 1, count: 5 })],
  [
    'no backoff',
    (node) => queue(node, 'q').consume(() => {}, { concurrency: 1, backoff: null as never }),
  ],
  ['no size', (node) => queue(node, 'q').consumeAll(() => {}, {} as never)],
  ['undefined', (node) => queue(node, 'q').send(undefined)],
  ['a promise', (node) => queue(node, 'q').send(Promise.resolve(1))],
  ['a cycle', (node) => queue(node, 'q').send(cyclic)],
  ['10 MB', (node) => queue(node, 'q').send('x'.repeat(10_000_000))],
  ['1e300 ms', (node) => queue(node, 'q').send(1, { delayMs: 1e300 })],
  ['an id of null', (node) => queue(node, 'q').send(1, { id: null as never })],
  ['urgent, in order', (node) => queue(node, 'q').send(1, { urgent: true, key: 'k' })],
  ['delayed, in order', (node) => queue(node, 'q').send(1, { delayMs: 5, key: 'k' })],
  ['to coalesce what has no id', (node) => queue(node, 'q').send(1, { coalesce: true })],
  ['headers of an engine', (node) => queue(node, 'q').send(1, { headers })],
  ['headers that are null', (node) => queue(node, 'q').send(1, { headers: null as never })],
  ['nothing', (node) => queue(node, 'q').sendAll([])],
  ['a null', (node) => queue(node, 'q').sendAll([null as never])],
  ['a number', (node) => queue(node, 'q').redrive(7 as never)],
])('refuses %s', async (_, use) => {
  await withNode(async ({ node }) => {
    await expect((async () => use(node))()).rejects.toHaveProperty('code', 'invalid-argument')
  })()
})
