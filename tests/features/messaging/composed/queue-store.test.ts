/**
 * The composed queue store in virtual time, over an engine that knows no ids and only short delays: the conformance of
 * `QueueStore`, and what happens when an answer is lost or a sender dies.
 */
import { describe, expect, test } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { silentObserver } from '../../../../src/api/observability.ts'
import type { Runtime } from '../../../../src/api/runtime.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { Delivery, QueueStore } from '../../../../src/core/ports/queue-store.ts'
import { composedQueues } from '../../../../src/features/messaging/composed/queue-store.ts'
import { conformance } from '../../../../src/testing/driver-conformance.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

/** What RabbitMQ has, and less. */
function broker(inner: QueueStore, delayMaxMs: number): QueueStore {
  const refused = 'refused' as const
  return {
    ...inner,
    capabilities: {
      ...inner.capabilities,
      onceRemembered: refused,
      onceWhileWaiting: refused,
      cancel: refused,
      delayMaxMs,
    },
    publish(queue, message) {
      if (message.once !== undefined) throw new Error('a broker that knows no ids was told one')
      return inner.publish(queue, message)
    },
  }
}

const composed: Driver<'queues'> = {
  name: 'composed',
  offers: { queues: true },
  async open(context) {
    const stores = await sqlite('/composed.db').open(context)
    const queues = composedQueues(broker(stores.queues, 60_000), stores.records, context.runtime)
    return { queues, close: stores.close }
  },
}

describe('a broker with notes in records', () => {
  for (const { name, run } of conformance(() => composed, 'queues')) {
    test(name, async (context) => {
      const { skipped } = await run()
      if (skipped) context.skip(skipped)
    })
  }
})

interface Fixture {
  readonly store: QueueStore
  readonly runtime: Runtime
  readonly got: Delivery[]
  /** How the next publications end, the first first. */
  readonly ends: ('lost answer' | 'not stored')[]
}

/** One queue whose publications can fail, and a consumer from `consume` on. */
const withBroker =
  (body: (fixture: Fixture & { consume(): void }) => Promise<void>): (() => Promise<void>) =>
  () =>
    inVirtualTime(async (_world, runtime) => {
      const context = { runtime, namespace: 'test', observer: silentObserver }
      const stores = await sqlite('/composed.db').open(context)
      const ends: Fixture['ends'] = []
      const inner = broker(stores.queues, 200)
      const faulty: QueueStore = {
        ...inner,
        async publish(queue, message) {
          const end = ends.shift()
          if (end === 'not stored') throw new UnavailableError('the broker is away')
          const published = await inner.publish(queue, message)
          if (end === 'lost answer') throw new OutcomeUnknownError('no confirmation')
          return published
        },
      }
      const store = composedQueues(faulty, stores.records, runtime)
      await store.declare('orders', {})
      const got: Delivery[] = []
      const consume = (): void => {
        const messageSource = store.receive(
          'orders',
          { inFlightMax: 8, ttlMs: 10_000 },
          {
            delivered(delivery) {
              got.push(delivery)
              const isFirst = delivery.message.id === 'retried' && delivery.attempt === 1
              const retry = { outcome: 'retry', delayMs: 1_500 } as const
              void messageSource.settle(delivery.receipt, isFirst ? retry : { outcome: 'done' })
            },
            lost() {},
          },
        )
      }
      await body({ store, runtime, got, ends, consume })
      await stores.close()
    })

const order = { id: 'a', body: '1', once: 'remembered' } as const

describe('a message with an id, when the broker does not answer', () => {
  test(
    'QU-6: sent again it is delivered once, though the broker has it twice',
    withBroker(async ({ store, runtime, got, ends, consume }) => {
      ends.push('lost answer')
      await expect(store.publish('orders', order)).rejects.toThrow(OutcomeUnknownError)
      expect(await store.publish('orders', order)).toBe('stored')
      expect((await store.stats('orders')).ready).toBe(2)
      consume()
      await sleep(runtime.timers, 5_000)
      expect(got.map(({ message }) => message)).toEqual([{ id: 'a', body: '1' }])
    }),
  )

  test(
    'QU-6: sent again after it was delivered, it is known',
    withBroker(async ({ store, runtime, got, ends, consume }) => {
      ends.push('lost answer')
      await expect(store.publish('orders', order)).rejects.toThrow(OutcomeUnknownError)
      consume()
      await sleep(runtime.timers, 5_000)
      expect(await store.publish('orders', order)).toBe('duplicate')
      expect(got.length).toBe(1)
    }),
  )

  test(
    'QU-1: a second copy that could not be stored does not take the first one with it',
    withBroker(async ({ store, runtime, got, ends, consume }) => {
      ends.push('lost answer', 'not stored')
      await expect(store.publish('orders', order)).rejects.toThrow(OutcomeUnknownError)
      await expect(store.publish('orders', order)).rejects.toThrow(UnavailableError)
      consume()
      await sleep(runtime.timers, 5_000)
      expect(got.length).toBe(1)
    }),
  )

  test(
    'QU-6: what was not stored can be sent again at once',
    withBroker(async ({ store, runtime, ends }) => {
      ends.push('not stored')
      await expect(store.publish('orders', order)).rejects.toThrow(UnavailableError)
      const beganMs = runtime.clock.monotonicMs()
      expect(await store.publish('orders', order)).toBe('stored')
      expect(runtime.clock.monotonicMs() - beganMs).toBeLessThan(1_000)
    }),
  )
})

test('QU-9: a process that has never seen the queue knows the age of its oldest message', () =>
  inVirtualTime(async (_world, runtime) => {
    const context = { runtime, namespace: 'test', observer: silentObserver }
    const stores = await sqlite('/composed.db').open(context)
    const blind = (): QueueStore => {
      const inner = broker(stores.queues, 60_000)
      const capabilities = { ...inner.capabilities, age: 'seen' } as const
      const stats = async (queue: string) => ({ ...(await inner.stats(queue)), oldestMs: 0 })
      return composedQueues({ ...inner, capabilities, stats }, stores.records, runtime)
    }
    const sender = blind()
    await sender.declare('orders', {})
    await sender.publish('orders', { id: 'a', body: '' })
    await sleep(runtime.timers, 60_000)
    await sender.publish('orders', { id: 'b', body: '' })
    expect((await blind().stats('orders')).oldestMs).toBeGreaterThanOrEqual(60_000)
    const taken = blind().receive(
      'orders',
      { inFlightMax: 2, ttlMs: 10_000 },
      { delivered: ({ receipt }) => void taken.settle(receipt, { outcome: 'done' }), lost() {} },
    )
    await sleep(runtime.timers, 3_600_000)
    await sender.publish('orders', { id: 'c', body: '' })
    await taken.stop()
    await sender.publish('orders', { id: 'd', body: '' })
    await sleep(runtime.timers, 5_000)
    const { ready, oldestMs } = await blind().stats('orders')
    expect(ready).toBeGreaterThan(0)
    expect(oldestMs).toBeGreaterThanOrEqual(5_000)
    expect(oldestMs).toBeLessThan(7_000)
    await stores.close()
  }))

test(
  'QD-3: a delay that is longer than the broker can wait is kept, in parts',
  withBroker(async ({ store, runtime, got, consume }) => {
    consume()
    await store.publish('orders', { id: 'later', body: '', delayMs: 1_500 })
    await sleep(runtime.timers, 1_450)
    expect(got.length).toBe(0)
    await sleep(runtime.timers, 550)
    expect(got.map(({ message, attempt }) => ({ message, attempt }))).toEqual([
      { message: { id: 'later', body: '' }, attempt: 1 },
    ])
  }),
)

test(
  'QU-3: so is a pause before another attempt, and attempts go on',
  withBroker(async ({ store, runtime, got, consume }) => {
    consume()
    await store.publish('orders', { ...order, id: 'retried' })
    await sleep(runtime.timers, 1_450)
    expect(got.map(({ attempt }) => attempt)).toEqual([1])
    await sleep(runtime.timers, 1_000)
    expect(got.map(({ attempt }) => attempt)).toEqual([1, 2])
  }),
)

test(
  'QD-3: a cancelled message stays away behind a backlog that outlasts retainMs, and its id is free again',
  withBroker(async ({ store, runtime, got, consume }) => {
    await store.publish('orders', order)
    expect(await store.cancel('orders', 'a')).toBe(true)
    await sleep(runtime.timers, 700_000)
    expect(await store.publish('orders', { ...order, body: '2' })).toBe('stored')
    consume()
    await sleep(runtime.timers, 5_000)
    expect(got.map(({ message }) => message.body)).toEqual(['2'])
  }),
)

test(
  'QD-3: an id that is cancelled more often than its note can list never comes',
  withBroker(async ({ store, runtime, got, consume }) => {
    for (let round = 0; round < 60; round += 1) {
      await store.publish('orders', { ...order, once: 'while-waiting' })
      expect(await store.cancel('orders', 'a')).toBe(true)
    }
    consume()
    await sleep(runtime.timers, 5_000)
    expect(got).toEqual([])
  }),
)

test('a message with an id that its sender also consumes takes no read and no conflict', () =>
  inVirtualTime(async (_world, runtime) => {
    const context = { runtime, namespace: 'test', observer: silentObserver }
    const stores = await sqlite('/composed.db').open(context)
    const wasted: string[] = []
    const records: typeof stores.records = {
      ...stores.records,
      get(space, key) {
        wasted.push('read')
        return stores.records.get(space, key)
      },
      async put(write) {
        const version = await stores.records.put(write)
        if (version === undefined) wasted.push('conflict')
        return version
      },
    }
    const store = composedQueues(broker(stores.queues, 60_000), records, runtime)
    await store.declare('orders', {})
    const got: Delivery[] = []
    const receiver = { delivered: (one: Delivery) => void got.push(one), lost() {} }
    const source = store.receive('orders', { inFlightMax: 10, ttlMs: 20_000 }, receiver)
    await store.publish('orders', { id: 'a', body: '1', once: 'remembered' })
    await sleep(runtime.timers, 2_000)
    expect([got.length, wasted]).toEqual([1, []])
    await source.settle(got[0]?.receipt ?? '', { outcome: 'done' })
    await source.stop()
    await stores.close()
  }))
