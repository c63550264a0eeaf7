/** Queues on the streams of another program, and another program on ours. */
import { describe, expect, test } from 'vitest'
import { rawBytes } from '../../../../src/api/codecs.ts'
import { queue, topic } from '../../../../src/api/messaging.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { nats } from '../../../../src/drivers/nats/driver.ts'
import { freePorts } from '../../../../src/testing/engines/ports.ts'
import {
  listed,
  otherProgram,
  shopNodes,
  startedNats,
} from '../../../../tests/drivers/live-nats.ts'

const bytes = Buffer.of(0xff, 0, 0x0a, 0xc3, 0x28)
const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
const quickly = { concurrency: 4, attemptsMax: 2, backoff: { baseMs: 20, capMs: 50 } }
const subjects = ['orders.>']

engineSuiteWith(describe, { controlled: true })('nats', 'queues on existing streams', () => {
  test.each([queue, topic])('%o sends plain JSON, and refuses a Map', async (define) => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    await other.api.streams.add({ name: 'ORDERS', subjects })
    const existing = { orders: { stream: 'ORDERS', subject: 'orders.new' } }
    const orders = define(shopNodes()(nats(url, { existing })).node, 'orders')
    await expect(orders.send({ lines: new Map() })).rejects.toThrow('a Map at lines')
    await orders.send({ at: new Date(0) })
    const stored = await other.api.streams.getMessage('ORDERS', { seq: 1 })
    expect(stored?.string()).toBe('{"at":"1970-01-01T00:00:00.000Z"}')
  })

  test.each(['limits', 'interest', 'workqueue'] as const)(
    'with %s retention, id, subject, headers and bytes survive a retry, a dead letter and a redrive',
    async (retention) => {
      const { url } = await startedNats()
      const other = await otherProgram(url)
      const before = await other.api.streams.add({ name: 'ORDERS', subjects, retention })
      const { node, events } = shopNodes()(
        nats(url, { existing: { orders: { stream: 'ORDERS', subject: 'orders.*.new' } } }),
      )
      const orders = queue(node, 'orders', { codec: rawBytes })
      const got: unknown[] = []
      orders.consume((body, { id, headers, attempt }) => {
        if (got.push({ id, body, headers, attempt }) < 3) throw new Error('not yet')
      }, quickly)
      await node.start()
      await expect.poll(() => listed(other.api.consumers.list('ORDERS'))).toHaveLength(1)
      await other.publish('orders.eu.old', 'not for this queue')
      const pairs = [
        ['Nats-Msg-Id', 'o-1'],
        ['Nats-Expected-Stream', 'ORDERS'],
        ['traceparent', traceparent],
        ['X-Tag', 'a'],
        ['X-Tag', 'é'],
      ]
      await other.publish('orders.eu.new', bytes, pairs)

      await expect.poll(() => orders.stats()).toMatchObject({ dead: 1, waiting: 0, inFlight: 0 })
      const headers = expect.objectContaining({
        traceparent,
        'X-Tag': 'a, é',
        'nats-subject': 'orders.eu.new',
      })
      for (const _ of [1, 2, 3]) {
        expect(await listed(orders.deadLetters())).toMatchObject([
          { id: 'o-1', headers, attempts: 2 },
        ])
      }
      const letter = await other.api.streams.getMessage('holdfast__shop__orders__dead', { seq: 1 })
      expect(letter?.header.values('X-Tag')).toEqual(['a', 'é'])
      expect(await orders.redrive('all')).toBe(1)
      await expect
        .poll(() => got)
        .toEqual([1, 2, 1].map((attempt) => ({ id: 'o-1', body: bytes, headers, attempt })))

      const after = await other.api.streams.info('ORDERS')
      expect(after.config).toEqual(before.config)
      expect(after.state.last_seq).toBe(2)
      expect(after.state.messages).toBe({ limits: 2, interest: 0, workqueue: 1 }[retention])
      expect(events()).not.toContain('backgroundFailed')
    },
  )

  test('a header that is not UTF-8 keeps its bytes in a queue, a dead letter and a topic', async () => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    await other.api.streams.add({ name: 'ORDERS', subjects })
    const { node } = shopNodes()(nats(url, { existing: { orders: 'ORDERS', events: 'ORDERS' } }))
    const orders = queue(node, 'orders')
    const own = topic(node, 'own', { partitions: 1 })
    const got: unknown[] = []
    orders.consume((_, { headers }) => {
      got.push(headers)
      throw new Error('not yet')
    }, quickly)
    for (const events of [topic(node, 'events'), own])
      events.group('audit').consume((_, { headers }) => void got.push(headers), quickly)
    await node.start()
    const block = Buffer.from(
      'NATS/1.0\r\nName: M\xfcller\xa0\r\nCity: K\xc3\xb6ln\r\n\r\n',
      'latin1',
    )
    for (const subject of ['orders.eu', 'holdfast.shop.own.log-0'])
      await other.connection.request(subject, '1', {
        timeout: 5_000,
        headers: { encode: () => block } as never,
      })
    const headers = { Name: `holdfast-base64:${btoa('M\xfcller\xa0')}`, City: 'Köln' }
    await expect.poll(() => got).toMatchObject(Array(4).fill(headers))
    await expect.poll(() => listed(orders.deadLetters())).toMatchObject([{ headers }])
  })

  test('a send that the stream cannot take or confirm is refused with the cause', async () => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    await other.api.streams.add({ name: 'ORDERS', subjects: ['orders.eu'] })
    await other.api.streams.add({ name: 'TAPS', subjects: ['taps'], no_ack: true })
    const existing = { orders: 'ORDERS', taps: { stream: 'TAPS', subject: 'taps' } }
    const { node } = shopNodes()(nats(url, { existing }))
    const orders = queue<Uint8Array | null>(node, 'orders', { codec: rawBytes })
    const taps = queue(node, 'taps')
    const to = (subject: string) => ({ headers: { 'nats-subject': subject } })
    const invalid = (text: string) => ({
      outcome: 'invalid',
      message: expect.stringContaining(text),
    })

    await expect(orders.send(bytes, to('orders.us'))).rejects.toMatchObject(invalid('orders.eu'))
    await expect(orders.send(null, to('orders.eu'))).rejects.toMatchObject(invalid('null'))
    await expect(taps.send(1)).rejects.toMatchObject(invalid('no_ack'))
    expect([await other.count('ORDERS'), await other.count('TAPS')]).toEqual([0, 0])
    await other.api.streams.update('TAPS', { no_ack: false })
    await taps.send(1)
    expect(await other.count('TAPS')).toBe(1)
  })

  test('another program reads the id, headers and bytes that we send', async () => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    await other.api.streams.add({ name: 'ORDERS', subjects })
    const { node } = shopNodes()(
      nats(url, { existing: { orders: { stream: 'ORDERS', subject: 'orders.*' } } }),
    )
    const orders = queue(node, 'orders', { codec: rawBytes })
    const to = { 'nats-subject': 'orders.eu' }
    await orders.send(bytes, { id: 'o-1', headers: { ...to, 'x-tenant': 'eu' } })
    const message = await (await other.js.consumers.get('ORDERS')).next()
    expect(message?.subject).toBe('orders.eu')
    expect(Buffer.from(message?.data ?? [])).toEqual(bytes)
    expect(
      ['Nats-Msg-Id', 'x-tenant', 'nats-subject'].map((name) => message?.headers?.get(name)),
    ).toEqual(['o-1', 'eu', ''])

    const wrong = [
      {},
      { 'nats-subject': '$JS.API.INFO' },
      { 'nats-subject': 'orders.*' },
      { ...to, a: 'b\r\nc: d' },
      { ...to, 'Nats-Rollup': 'all' },
    ]
    for (const headers of wrong) {
      await expect(orders.send(bytes, { headers })).rejects.toMatchObject({
        code: 'invalid-argument',
      })
    }
    await expect(orders.send(bytes, { headers: to, delayMs: 1_000 })).rejects.toMatchObject({
      outcome: 'invalid',
    })
    expect(await orders.stats()).toMatchObject({ waiting: 1, dead: 0 })
    expect(await listed(orders.deadLetters())).toEqual([])
    expect(await listed(other.api.streams.names())).toEqual(['ORDERS'])
    expect(await other.count('ORDERS')).toBe(1)
  })

  test('an existing consumer is continued within its limits, and a handler may outlast its ack_wait', async () => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    await other.api.streams.add({ name: 'ORDERS', subjects })
    const { config } = await other.api.consumers.add('ORDERS', {
      durable_name: 'shipping',
      ack_policy: 'explicit',
      ack_wait: 2e9,
      max_batch: 2,
      max_expires: 1e8,
      max_bytes: 4_096,
    })
    for (const number of [0, 1, 2, 3, 4, 5]) await other.publish('orders.new', String(number))
    const first = await other.connection.request(
      '$JS.API.CONSUMER.MSG.NEXT.ORDERS.shipping',
      '{"batch":1,"no_wait":true}',
      { timeout: 5_000, noMux: true },
    )
    await other.connection.request(first.reply ?? '', '+ACK')
    const { node, events } = shopNodes()(
      nats(url, { existing: { orders: { stream: 'ORDERS', consumer: 'shipping' } } }),
    )
    const orders = queue<number>(node, 'orders')
    const got = new Map<string, number[]>()
    orders.consume(
      async (number, { id, attempt }) => {
        await new Promise((resolve) => setTimeout(resolve, 4_500))
        got.set(id, [number, attempt])
      },
      { concurrency: 32 },
    )
    await node.start()
    await expect
      .poll(() => [...got.values()].sort())
      .toEqual([1, 2, 3, 4, 5].map((number) => [number, 1]))
    await expect.poll(() => orders.stats()).toMatchObject({ waiting: 0, inFlight: 0 })
    const after = await other.api.consumers.info('ORDERS', 'shipping')
    expect(after.config).toEqual(config)
    expect(after.delivered.consumer_seq).toBe(6)
    expect(events()).not.toContain('backgroundFailed')
  })

  test.each([
    ['an existing', 1],
    ['an existing', 2],
    ['our own', 1],
    ['our own', 2],
  ])('on %s consumer, max_deliver %i strands no message', async (whose, max_deliver) => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    const isOwn = whose === 'our own'
    const existing = isOwn
      ? {}
      : { orders: { stream: 'ORDERS', subject: 'orders.new', consumer: 'holdfast' } }
    await other.api.streams.add({ name: 'ORDERS', subjects })
    const { node, events } = shopNodes()(nats(url, { existing }))
    const orders = queue<number>(node, 'orders')
    if (isOwn) await orders.send(1)
    else await other.publish('orders.new', '1')
    for (const stream of isOwn
      ? ['ready', 'delayed'].map((part) => `holdfast__shop__orders__${part}`)
      : ['ORDERS']) {
      await other.api.consumers.add(stream, {
        durable_name: 'holdfast',
        ack_policy: 'explicit',
        max_deliver,
      })
    }
    const attempts: number[] = []
    orders.consume(
      (_, { attempt }) => {
        attempts.push(attempt)
        throw new Error('never')
      },
      { ...quickly, attemptsMax: 5 },
    )
    await node.start()
    await expect.poll(() => listed(orders.deadLetters())).toMatchObject([{ attempts: 5 }])
    expect(attempts).toEqual([1, 2, 3, 4, 5])
    expect(events()).toContain('deliveriesLimited')
  })

  test('a large binary message and a forbidden header name reach the dead letters of our own queue', async () => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    const { node } = shopNodes()(nats(url))
    const orders = queue(node, 'orders', { codec: rawBytes })
    const sizes: number[] = []
    orders.consume((body) => {
      sizes.push(body.length)
      throw new Error('never')
    }, quickly)
    await node.start()
    await other.publish('holdfast.shop.orders.ready', Buffer.alloc(1_000_000, 0xff), [
      ['Nats-Msg-Id', 'large'],
    ])
    await expect.poll(() => listed(orders.deadLetters())).toHaveLength(1)
    const headers = { encode: () => Buffer.from('NATS/1.0\r\ntwo words: x\r\n\r\n') } as never
    await other.connection.request('holdfast.shop.orders.ready', 'odd', { headers, timeout: 5_000 })
    await expect.poll(() => listed(orders.deadLetters())).toHaveLength(2)
    const [large, odd] = await listed(orders.deadLetters())
    expect(large?.id).toBe('large')
    expect(odd?.headers).toHaveProperty('nats-header-error')
    expect(sizes).toEqual([1_000_000, 1_000_000, 3, 3])
  })

  test('with the plain format, another program reads our own stream', async () => {
    const { url } = await startedNats()
    const other = await otherProgram(url)
    const { node } = shopNodes()(nats(url, { format: 'plain' }))
    await queue(node, 'orders').send({ sku: 'soap' }, { id: 'o-1', headers: { tenant: 'eu' } })
    const stored = await other.api.streams.getMessage('holdfast__shop__orders__ready', { seq: 1 })
    expect(stored?.json()).toEqual({ sku: 'soap' })
    expect(['Nats-Msg-Id', 'tenant'].map((name) => stored?.header.get(name))).toEqual(['o-1', 'eu'])
  })

  test('a leaf node reaches the streams of the domain of its hub', async () => {
    const [port] = await freePorts(1)
    const hub = await startedNats({
      jetstream: { domain: 'hub' },
      leafnodes: { listen: `127.0.0.1:${port}` },
    })
    const leaf = await startedNats({
      jetstream: { domain: 'leaf' },
      leafnodes: { remotes: [{ url: `nats://127.0.0.1:${port}` }] },
    })
    const [atHub, atLeaf] = await Promise.all([otherProgram(hub.url), otherProgram(leaf.url)])
    await atHub.api.streams.add({ name: 'ORDERS', subjects })
    await expect.poll(() => atLeaf.publish('orders.new', '"theirs"')).toBeDefined()
    const nodeOn = shopNodes()
    const remote = nodeOn(nats(leaf.url, { domain: 'hub' })).node
    const local = nodeOn(
      nats(leaf.url, { existing: { orders: { stream: 'ORDERS', domain: 'hub' } } }),
    ).node
    const got: unknown[] = []
    const mails = queue(remote, 'mails')
    for (const one of [mails, queue(local, 'orders')])
      one.consume((text) => void got.push(text), quickly)
    await Promise.all([remote.start(), local.start()])
    await mails.send('ours')
    await expect.poll(() => got.toSorted()).toEqual(['ours', 'theirs'])
    await expect.poll(() => atHub.count('holdfast__shop__mails__ready')).toBe(0)
    await expect.poll(() => atLeaf.count('holdfast__shop__orders__dead')).toBe(0)
  })
})
