/**
 * Under a delivery limit, RabbitMQ drops a message that is requeued too often. Reading, stopping and retrying lose nothing.
 */
import { expect, test } from 'vitest'
import { type Delivery, queue } from '../../../src/api/messaging.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import { json, lettersOf, onBothVersions, patience, quorum, untilDead } from './fixture.ts'

// With 0, a single requeue drops a message.
const policies = { 'strict-': { 'delivery-limit': 0 } }
const numbers = (count: number): number[] => Array.from({ length: count }, (_, index) => index)

onBothVersions('delivery limits', { policies }, ({ plain, open, count }) => {
  test('listings, stats and a redrive of some ids leave the other dead letters and the settings', async () => {
    const { node } = open()
    const orders = queue(node, 'strict-orders', { lengthMax: 7 })
    const consumer = orders.consume(() => refuse('no'), { concurrency: 1 })
    await node.start()
    for (const order of numbers(4)) await orders.send(order)
    await orders.send(4, { delayMs: 3_600_000 })
    await untilDead(orders, 4)
    await consumer.stop()
    const letters = await lettersOf(orders)
    expect(letters.map(({ payload }) => payload)).toEqual(numbers(4))
    const lists = await Promise.all(numbers(3).map(() => lettersOf(orders)))
    expect(lists).toEqual([letters, letters, letters])
    expect(await orders.redrive([letters[1]?.id ?? ''])).toBe(1)
    expect(await lettersOf(orders)).toEqual(letters.toSpliced(1, 1))
    for (const _ of numbers(3)) {
      const store = await open().node.port('queues')
      expect(await store.declare('strict-orders', {})).toMatchObject({ lengthMax: 7 })
      expect(await store.stats('strict-orders')).toMatchObject({ ready: 1, delayed: 1, dead: 3 })
    }
  })

  test("a queue of dead letters with the server's default limit survives 25 listings", async () => {
    await plain().assertQueue('shop:declared.dead', { arguments: quorum })
    plain().sendToQueue('shop:declared.dead', json('letter'))
    await plain().waitForConfirms()
    const declared = queue(open().node, 'declared')
    const letters = await lettersOf(declared)
    expect(letters).toMatchObject([{ payload: 'letter' }])
    for (const _ of numbers(25)) expect(await lettersOf(declared)).toEqual(letters)
  })

  test('1,500 dead letters are listed in order, twice, and the last is redriven', async () => {
    const { node } = open()
    const many = queue(node, 'strict-many')
    const consumer = many.consume(() => refuse('no'), { concurrency: 100 })
    await node.start()
    await Promise.all(numbers(1_500).map((payload) => many.send(payload)))
    await untilDead(many, 1_500)
    await consumer.stop()
    const letters = await lettersOf(many)
    expect(new Set(letters.map(({ payload }) => payload)).size).toBe(1_500)
    expect(await lettersOf(many)).toEqual(letters)
    expect(await many.redrive([letters.at(-1)?.id ?? ''])).toBe(1)
    await untilDead(many, 1_499)
  })

  test('shutdowns in the middle of a stream of messages lose none', async () => {
    await plain().assertQueue('strict-stream', { arguments: quorum })
    for (const payload of numbers(200)) plain().sendToQueue('strict-stream', json(payload))
    await plain().waitForConfirms()
    const done = new Set<unknown>()
    for (const round of numbers(6)) {
      const { node } = open({ existing: { stream: 'strict-stream' } })
      const before = done.size
      const handle = async (payload: unknown, { signal }: Delivery): Promise<void> => {
        if (round === 5 || done.size < before + 10) done.add(payload)
        else await new Promise((_, reject) => signal.addEventListener('abort', reject))
      }
      queue(node, 'stream').consume(handle, { concurrency: 20 })
      await node.start()
      await expect
        .poll(() => done.size, { ...patience, interval: 1 })
        .toBe(round === 5 ? 200 : before + 10)
      await node.stop({ drainMs: 0 })
    }
    expect(await count('strict-stream')).toBe(0)
  })

  test('retries without a delay, and a consumer of an older version, use up no deliveries', async () => {
    const old = open()
    let unknown = 0
    const store = await old.node.port('queues')
    const { node } = open()
    const orders = queue(node, 'strict-versions', { version: 2 })
    await orders.send('new')
    const messageSource = store.receive(
      'strict-versions',
      { inFlightMax: 1, ttlMs: 30_000 },
      {
        lost() {},
        delivered({ receipt }) {
          unknown += 1
          const counts = unknown > 2
          void messageSource.settle(receipt, {
            outcome: 'retry',
            delayMs: unknown === 1 ? 70 : 0,
            counts,
          })
          if (unknown === 5) void messageSource.stop()
        },
      },
    )
    await expect.poll(() => unknown, patience).toBe(5)
    await messageSource.stop()
    const attempts: number[] = []
    orders.consume((_, { attempt }) => void attempts.push(attempt), { concurrency: 1 })
    await node.start()
    await expect.poll(() => attempts, patience).toEqual([4])
  })

  test('a message that the limit removes after a crash becomes a dead letter', async () => {
    const orders = queue(open().node, 'strict-crashes')
    const { id } = await orders.send('poison')
    const taken = await plain().get('shop:strict-crashes')
    if (taken) plain().reject(taken, true)
    await untilDead(orders, 1)
    expect(await lettersOf(orders)).toMatchObject([
      { id, payload: 'poison', reason: 'dead-lettered by RabbitMQ: delivery_limit' },
    ])
  })
})
