/** Topics on the streams of another program. */
import { describe, expect, test } from 'vitest'
import { rawBytes } from '../../../../src/api/codecs.ts'
import { topic } from '../../../../src/api/messaging.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { nats } from '../../../../src/drivers/nats/driver.ts'
import {
  listed,
  otherProgram,
  shopNodes,
  startedNats,
} from '../../../../tests/drivers/live-nats.ts'

const bytes = Buffer.of(0xff, 0, 0x0a, 0xc3, 0x28)
const quickly = { concurrency: 4, attemptsMax: 2, backoff: { baseMs: 20, capMs: 50 } }
const numbers = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, index) => from + index)

engineSuiteWith(describe, { controlled: true })('nats', 'topics on existing streams', () => {
  test.each(['limits', 'workqueue'] as const)(
    'with %s retention, a running group reads a recreated stream from its start',
    async (retention) => {
      const { url } = await startedNats()
      const other = await otherProgram(url)
      async function fill(from: number, to: number): Promise<void> {
        await other.api.streams.add({ name: 'ORDERS', subjects: ['orders'], retention })
        for (const number of numbers(from, to)) await other.publish('orders', String(number))
      }
      await fill(0, 10)
      const existing = { orders: { stream: 'ORDERS', subject: 'orders' } }
      const { node } = shopNodes()(nats(url, { existing }))
      const got = new Set<number>()
      const group = topic<number>(node, 'orders').group('ledger')
      group.consume((number) => void got.add(number), quickly)
      await node.start()
      await expect.poll(async () => (await group.stats()).waiting, { timeout: 30_000 }).toBe(0)
      await other.api.streams.delete('ORDERS')
      await fill(10, 25)
      await expect.poll(() => got, { timeout: 30_000 }).toEqual(new Set(numbers(0, 25)))
    },
  )

  test.each(['limits', 'interest', 'workqueue'] as const)(
    'with %s retention, a group continues a durable consumer in order, across a handover',
    async (retention) => {
      const { url } = await startedNats()
      const other = await otherProgram(url)
      await other.api.streams.add({ name: 'ORDERS', subjects: ['orders.>'], retention })
      const { config } = await other.api.consumers.add('ORDERS', {
        durable_name: 'old-ledger',
        ack_policy: 'explicit',
        filter_subject: 'orders.*.new',
        ack_wait: 1e9,
        max_batch: 50,
      })
      async function publish(from: number, to: number): Promise<void> {
        for (const number of numbers(from, to)) {
          await other.publish('orders.eu.new', String(number))
          if (number % 3 === 0) await other.publish('orders.eu.old', '-1')
        }
      }
      await publish(0, 200)
      const consumer = await other.js.consumers.get('ORDERS', 'old-ledger')
      for await (const message of await consumer.fetch({ max_messages: 10 })) await message.ackAck()
      const existing = {
        orders: { stream: 'ORDERS', subject: 'orders.*.new', groups: { ledger: 'old-ledger' } },
      }
      const nodeOn = shopNodes()
      const got: number[] = []
      for (const end of [200, 300]) {
        const { node, events } = nodeOn(nats(url, { existing }))
        const group = topic<number>(node, 'orders').group('ledger')
        group.consume((number) => void got.push(number), quickly)
        await node.start()
        await expect.poll(() => got).toEqual(numbers(10, end))
        await expect
          .poll(() => consumer.info())
          .toMatchObject({ config, num_pending: 0, num_ack_pending: 0 })
        await node.stop()
        expect(events()).not.toMatch(/backgroundFailed|entriesMissed|partitionDelayed/)
        if (end > 200) continue
        await publish(200, 300)
        const reader = topic(nodeOn(nats(url, { existing })).node, 'orders').group('ledger')
        expect(await reader.stats()).toMatchObject({ waiting: 100 })
      }
      await expect
        .poll(() => other.count('ORDERS'))
        .toBe({ limits: 400, interest: 0, workqueue: 100 }[retention])
    },
  )

  test('id, key, subject, headers and bytes travel both ways, also through a dead letter', async () => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    await other.api.streams.add({ name: 'ORDERS', subjects: ['orders.>'] })
    await other.publish('orders.before', 'before the group')
    const { node } = shopNodes()(nats(url, { existing: { orders: 'ORDERS' } }))
    const orders = topic(node, 'orders', { codec: rawBytes })
    const group = orders.group('ledger', { start: 'newest' })
    const got: unknown[] = []
    group.consume((body, { id, key, headers }) => {
      if (got.push({ id, key, body, headers }) < 3) throw new Error('not yet')
    }, quickly)
    await node.start()
    await other.publish('orders.eu', bytes, [
      ['Nats-Msg-Id', 'o-1'],
      ['X-Tag', 'a'],
    ])
    await expect.poll(() => group.stats()).toMatchObject({ dead: 1, waiting: 0 })
    const theirs = { id: 'o-1', headers: { 'X-Tag': 'a', 'nats-subject': 'orders.eu' } }
    expect(await listed(group.deadLetters())).toMatchObject([theirs])
    await group.redrive('all')
    await expect.poll(() => got).toMatchObject([1, 2, 3].map(() => ({ ...theirs, body: bytes })))

    const headers = { 'nats-subject': 'orders.us', 'x-tenant': 'us' }
    const sent = await Promise.allSettled([
      orders.send(bytes),
      orders.send(bytes, { id: 'o-2', key: 'k', headers }),
    ])
    expect(sent).toMatchObject([{ reason: { code: 'invalid-argument' } }, { status: 'fulfilled' }])
    const stored = await other.api.streams.getMessage('ORDERS', { seq: 3 })
    expect(stored?.subject).toBe('orders.us')
    expect(Buffer.from(stored?.data ?? [])).toEqual(bytes)
    expect(['Nats-Msg-Id', 'x-tenant'].map((name) => stored?.header.get(name))).toEqual([
      'o-2',
      'us',
    ])
    await expect.poll(() => got[3]).toMatchObject({ id: 'o-2', key: 'k', body: bytes, headers })
  })

  test('a retainMs beyond that of the stream is refused', async () => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    await other.api.streams.add({ name: 'ORDERS', subjects: ['orders'], max_age: 3_600e9 })
    const { node } = shopNodes()(nats(url, { existing: { orders: 'ORDERS' } }))
    const orders = topic(node, 'orders', { retainMs: 7_200_000 })
    await expect(orders.send(1)).rejects.toThrow('keeps messages for 3600000 ms')
  })

  test('a stream in the plain format takes a second payload with one id', async () => {
    const { node } = shopNodes()(nats((await startedNats()).url, { format: 'plain' }))
    const orders = topic<number>(node, 'orders')
    const got: number[] = []
    orders.group('ledger').consume((number) => void got.push(number))
    await node.start()
    for (const number of [1, 1, 2]) await orders.send(number, { id: 'o-1', key: 'k' })
    await expect.poll(() => got).toEqual([1, 2])
  })

  test('a consumer with a wider filter is refused, so that nothing unhandled is acknowledged', async () => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    await other.api.streams.add({ name: 'ORDERS', subjects: ['orders.>'], retention: 'workqueue' })
    await other.api.consumers.add('ORDERS', { durable_name: 'all', ack_policy: 'explicit' })
    for (const subject of ['orders.old', 'orders.new']) await other.publish(subject, '1')
    const existing = {
      orders: { stream: 'ORDERS', subject: 'orders.new', groups: { ledger: 'all' } },
    }
    const { node, events } = shopNodes()(nats(url, { existing }))
    topic(node, 'orders')
      .group('ledger')
      .consume(() => {}, quickly)
    await node.start()
    await expect
      .poll(events)
      .toMatch(/consumer all of stream ORDERS .* reads >; expected the subject/)
    expect(await other.count('ORDERS')).toBe(2)

    const shared = shopNodes()(
      nats(url, { existing: { orders: { stream: 'ORDERS', consumer: 'all' } } }),
    )
    topic(shared.node, 'orders')
      .group('ledger')
      .consume(() => {}, quickly)
    await shared.node.start()
    await expect.poll(shared.events).toContain('expected groups: { "ledger": "all" }')
  })
})
