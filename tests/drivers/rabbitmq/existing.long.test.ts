/**
 * Holdfast beside other programs on RabbitMQ: their queues, exchanges and messages.
 */

import { connect } from 'amqplib'
import { expect, onTestFinished, test } from 'vitest'
import { rawBytes } from '../../../src/api/codecs.ts'
import { type Delivery, type Queue, queue } from '../../../src/api/messaging.ts'
import { cutter } from '../../../src/api/testing/engines.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import { importEntry } from '../../golden/entry-point.mjs'
import { builtRelease, previousRelease } from '../../golden/stores.mjs'
import { json, lettersOf, onBothVersions, patience, quickly, quorum, untilDead } from './fixture.ts'

const bytes = Buffer.from('00ff1f8b80efbbbf', 'hex')
const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'

onBothVersions('existing queues and exchanges', {}, ({ plain, open, take, count, urlOf }) => {
  test.each(['classic', 'quorum'])(
    'a message in a %s queue keeps all it has through a retry, a dead letter and a redrive',
    async (type) => {
      const name = `scans.${type}`
      await plain().assertQueue(name, { arguments: { 'x-queue-type': type, 'x-max-length': 50 } })
      await plain().assertQueue(`${name}.copied`)
      await plain().bindQueue(name, 'amq.topic', `${type}.#`)
      const properties = {
        messageId: 'scan-1',
        correlationId: 'call-7',
        replyTo: 'answers',
        type: 'scan.taken',
        contentType: 'image/png',
        contentEncoding: 'gzip',
        appId: 'scanner',
        timestamp: 1_700_000_000,
      }
      const table = { traceparent, pages: 3, sure: true, raw: bytes, route: { via: ['a', 'b'] } }
      const sent = { ...properties, userId: 'guest', expiration: '600000', headers: table }
      plain().publish('amq.topic', `${type}.eu`, bytes, { ...sent, CC: `${name}.copied` })

      const { node } = open({ existing: { [type]: name } })
      const scans = queue(node, type, { codec: rawBytes })
      const seen: (Omit<Delivery, 'signal' | 'key'> & { payload: Uint8Array })[] = []
      const consumer = scans.consume(
        (payload, { id, attempt, headers }) => {
          seen.push({ payload, id, attempt, headers })
          throw new Error('not now')
        },
        { concurrency: 1, attemptsMax: 3, backoff: quickly },
      )
      await node.start()
      await untilDead(scans, 1)
      const headers = {
        traceparent,
        pages: '3',
        sure: 'true',
        route: '{"via":["a","b"]}',
        CC: `["${name}.copied"]`,
        raw: `holdfast-base64:${bytes.toString('base64')}`,
        'content-type': 'image/png',
        'content-encoding': 'gzip',
        'amqp-type': 'scan.taken',
        'amqp-correlation-id': 'call-7',
        'amqp-reply-to': 'answers',
        'amqp-app-id': 'scanner',
        'amqp-timestamp': '1700000000',
        'amqp-user-id': 'guest',
        'amqp-expiration': '600000',
        'amqp-exchange': 'amq.topic',
        'amqp-routing-key': `${type}.eu`,
      }
      const message = { payload: bytes, id: 'scan-1', headers }
      expect(await lettersOf(scans)).toEqual([expect.objectContaining({ ...message, attempts: 3 })])
      expect(await scans.redrive(['scan-1'])).toBe(1)
      await expect.poll(() => seen.length, patience).toBe(6)
      expect(seen).toEqual([1, 2, 3, 1, 2, 3].map((attempt) => ({ ...message, attempt })))

      await untilDead(scans, 1)
      await consumer.stop()
      expect(await scans.redrive('all')).toBe(1)
      const copy = await take(name)
      expect(copy.content).toEqual(bytes)
      expect(copy.properties).toMatchObject({ ...properties, headers: table })
      expect(await count(`${name}.copied`)).toBe(0)
    },
  )

  test.each(['classic', 'quorum'])('crashes count as attempts in a %s queue', async (type) => {
    const name = `poison-${type}`
    await plain().assertQueue(name, { arguments: { 'x-queue-type': type } })
    plain().sendToQueue(name, json('poison'), { messageId: 'p-1' })
    const options = { existing: { [name]: name } }
    const limits = { concurrency: 2, attemptsMax: 3 }
    for (const expected of [1, 2, 3]) {
      const proxy = await cutter(urlOf('guest'))
      const { node } = open(options, proxy.url)
      const attempts: number[] = []
      queue(node, name).consume((_, { attempt, signal }) => {
        attempts.push(attempt)
        // Like a crash, this leaves no time for an acknowledgement that is still due.
        void proxy.close()
        return new Promise((_, reject) => signal.addEventListener('abort', reject))
      }, limits)
      await node.start()
      await expect.poll(() => attempts, patience).not.toEqual([])
      await expect.poll(() => count(name), patience).not.toBe(0)
      expect({ attempts, left: await count(name) }).toEqual({ attempts: [expected], left: 1 })
    }
    const { node } = open(options)
    const poison = queue(node, name)
    poison.consume(() => {}, limits)
    await node.start()
    await untilDead(poison, 1)
    expect(await lettersOf(poison)).toMatchObject([{ id: 'p-1', payload: 'poison' }])
    expect(await count(name)).toBe(0)
  })

  test('crashes do not multiply the other messages in flight in a classic queue', async () => {
    await plain().assertQueue('batch')
    for (let index = 0; index < 5; index++) plain().sendToQueue('batch', json(index))
    await plain().waitForConfirms()
    for (const _ of [1, 2, 3]) {
      const proxy = await cutter(urlOf('guest'))
      const { node } = open({ existing: { batch: 'batch' } }, proxy.url)
      const crashed = new Promise((resolve) => {
        queue(node, 'batch').consume(() => resolve(proxy.close()), { concurrency: 10 })
      })
      await node.start()
      await crashed
      const state = () => plain().checkQueue('batch')
      await expect.poll(state, patience).toMatchObject({ consumerCount: 0, messageCount: 5 })
    }
  })

  test.each([
    ['that does not count', { delayMs: 0, counts: false }],
    ['with a short delay', { delayMs: 1 }],
  ])('a handler that crashes at once does not duplicate a retry %s', async (_, retry) => {
    const name = `released.${retry.delayMs}`
    await plain().assertQueue(name)
    plain().sendToQueue(name, json(1))
    await plain().waitForConfirms()
    const proxy = await cutter(urlOf('guest'))
    const store = await open({ existing: { released: name } }, proxy.url).node.port('queues')
    await new Promise((resolve) => {
      let deliveries = 0
      const source = store.receive(
        'released',
        { inFlightMax: 2, ttlMs: 30_000 },
        {
          delivered({ receipt }) {
            if (++deliveries === 2) resolve(proxy.close())
            else void source.settle(receipt, { outcome: 'retry', ...retry })
          },
          lost() {},
        },
      )
    })
    const state = () => plain().checkQueue(name)
    await expect.poll(state).toMatchObject({ consumerCount: 0, messageCount: 1 })
  })

  test('equal messages without an id get different ids, which they keep', async () => {
    const { node } = open()
    const ids: string[] = []
    const payments = queue(node, 'payments')
    const handle = (_: unknown, { id }: Delivery) => Promise.reject(new Error(`${ids.push(id)}`))
    payments.consume(handle, { concurrency: 3, attemptsMax: 2, backoff: quickly })
    await node.start()
    for (const _ of [1, 2, 3]) plain().sendToQueue('shop:payments', json({ cents: 5 }))
    await untilDead(payments, 3)
    const dead = (await lettersOf(payments)).map(({ id }) => id)
    expect(new Set(dead).size).toBe(3)
    expect(ids.toSorted()).toEqual([...dead, ...dead].toSorted())
  })

  test('another program gets the bytes, the id, the properties and nothing else', async () => {
    await plain().assertQueue('eu')
    await plain().bindQueue('eu', 'amq.match', '', { 'x-match': 'all', region: 'eu' })
    const { node } = open({ existing: { files: { exchange: 'amq.match' }, orders: 'eu' } })
    const files = queue(node, 'files', { codec: rawBytes })
    const headers = { region: 'eu', 'amqp-correlation-id': 'call-1', 'amqp-reply-to': 'answers' }
    const [routed, lost] = await Promise.allSettled([
      files.send(bytes, { headers }),
      files.send(bytes, { headers: { region: 'us' } }),
    ])
    const { content, properties } = await take('eu')
    expect(routed).toEqual({ status: 'fulfilled', value: { id: properties.messageId } })
    expect(lost).toMatchObject({
      reason: { outcome: 'invalid', message: expect.stringMatching(/"amq.match".*no queue/) },
    })
    expect(content).toEqual(bytes)
    expect(properties.headers).toEqual({ region: 'eu' })
    expect(properties).toMatchObject({
      correlationId: 'call-1',
      replyTo: 'answers',
      deliveryMode: 2,
    })
    expect(properties.contentType).toBe('application/octet-stream')

    await queue(node, 'orders').send({ cents: 5 })
    expect(await take('eu')).toMatchObject({
      content: json({ cents: 5 }),
      properties: { contentType: 'application/json', correlationId: undefined },
    })
    await expect(files.send(bytes, { headers: { BCC: 'eu' } })).rejects.toThrow('"BCC"')
  })

  test('a delayed message passes the exchange with its routing key, and a retry does not pass it again', async () => {
    await plain().assertExchange('sales', 'topic')
    for (const name of ['billing', 'audit']) {
      await plain().assertQueue(name)
      await plain().bindQueue(name, 'sales', 'order.*')
    }
    const { node } = open({ existing: { sales: { exchange: 'sales', queue: 'billing' } } })
    const sales = queue(node, 'sales')
    const keys: unknown[] = []
    const handle = (_: unknown, { headers, attempt }: Delivery): void => {
      keys.push(headers['amqp-routing-key'])
      if (attempt === 1) throw new Error('not now')
    }
    sales.consume(handle, { concurrency: 1, backoff: quickly })
    await node.start()
    await sales.send(0, { delayMs: 3_600_000, headers: { 'amqp-routing-key': 'order.late' } })
    await sales.send(1, { delayMs: 300, headers: { 'amqp-routing-key': 'order.paid' } })
    await expect.poll(() => keys, patience).toEqual(['order.paid', 'order.paid'])
    expect((await take('audit')).fields).toMatchObject({
      exchange: 'sales',
      routingKey: 'order.paid',
    })
    expect(await count('audit')).toBe(0)
    await expect.poll(async () => (await sales.stats()).delayed, patience).toBe(1)
  })

  test.each(['classic', 'quorum'] as const)(
    'rejected messages are listed in a shared %s queue of dead letters, and only ours are redriven',
    async (type) => {
      const [ours, others, dead] = [`ours.${type}`, `others.${type}`, `dead.${type}`]
      await plain().assertQueue(dead, { arguments: { 'x-queue-type': type } })
      const toDead = { deadLetterExchange: '', deadLetterRoutingKey: dead, arguments: quorum }
      await plain().assertQueue(ours, toDead)
      await plain().assertQueue(others, toDead)
      plain().sendToQueue(others, json('theirs'), { expiration: '1' })
      for (const _ of [1, 2]) plain().sendToQueue(ours, json('same'))
      const entry = { queue: ours, deadLetterQueue: dead, deadLetterQueueType: type }
      const { node } = open({ existing: { shared: { ...entry, deadLetters: 'reject' } } })
      const shared = queue(node, 'shared')
      const consumer = shared.consume(() => refuse('no'), { concurrency: 1 })
      await node.start()
      await untilDead(shared, 3)
      await consumer.stop()

      const letters = await lettersOf(shared)
      const letter = { payload: 'same', reason: 'dead-lettered by RabbitMQ: rejected' }
      expect(letters).toMatchObject([letter, letter])
      await untilDead(shared, 3)
      expect(await lettersOf(shared)).toEqual(letters)
      await untilDead(shared, 3)
      expect(await shared.redrive([letters[1]?.id ?? ''])).toBe(1)
      await untilDead(shared, 2)
      expect(await shared.redrive('all')).toBe(1)
      await untilDead(shared, 1)
      expect(await count(ours)).toBe(2)
      const left = await take(dead)
      expect(left.content).toEqual(json('theirs'))
      expect('holdfast' in (left.properties.headers ?? {})).toBe(type === 'quorum')
    },
  )

  test.each([
    [{ queue: 'absent' }, 'queue "absent"'],
    [{ exchange: 'absent' }, 'exchange "absent"'],
    [{ exchange: 'amq.topic', deadLetterQueue: 'absent' }, 'queue "absent"'],
  ])('%o is missing: the start names it', async (entry, name) => {
    const { node } = open({ existing: { orders: entry } }, urlOf('guest'))
    queue(node, 'orders')
    await expect(node.start()).rejects.toMatchObject({
      outcome: 'invalid',
      message: expect.stringContaining(name),
    })
  })

  test('a queue or exchange that is deleted later is reported, and not made again', async () => {
    await plain().assertQueue('brief')
    await plain().assertExchange('brief', 'fanout')
    await plain().bindQueue('brief', 'brief', '')
    const { node, failures } = open({ existing: { one: 'brief', other: { exchange: 'brief' } } })
    const [one, other] = [queue(node, 'one'), queue(node, 'other')]
    let handled = 0
    one.consume(() => void handled++, { concurrency: 1 })
    await node.start()
    await other.send(1)
    await expect.poll(() => handled, patience).toBe(1)
    await plain().deleteQueue('brief')
    await plain().deleteExchange('brief')
    await expect(one.send(1)).rejects.toThrow('does not have the queue "brief"')
    await expect(other.send(1)).rejects.toMatchObject({ outcome: 'invalid' })
    await expect.poll(() => failures.join(), patience).toMatch(/"brief".*deleted/)
  })

  test.each([
    [false, Buffer.from(`holdfast-base64:${bytes.toString('base64')}`)],
    [true, bytes],
  ])(
    "Holdfast's own queue with rawBodies %s has plain headers, and the envelope of 0.2",
    async (rawBodies, content) => {
      const { node } = open({ rawBodies })
      const files = queue(node, `files-${rawBodies}`, { codec: rawBytes })
      const { id } = await files.send(bytes, { headers: { region: 'eu', CC: 'eu' } })
      await files.send(bytes)
      const got = await take(`shop:files-${rawBodies}`)
      expect(got).toMatchObject({
        content,
        properties: { messageId: id, headers: { region: 'eu' } },
      })
      expect(JSON.parse(got.properties.headers?.holdfast)).toMatchObject({
        id,
        headers: { region: 'eu', CC: 'eu' },
      })
      const payloads: Uint8Array[] = []
      files.consume((payload) => void payloads.push(payload), { concurrency: 1 })
      await node.start()
      await expect.poll(() => payloads, patience).toEqual([bytes])
    },
  )

  test('the previous release and this one retry and dead-letter the messages of each other', async () => {
    const load = (entry: string) => importEntry(builtRelease(previousRelease), entry)
    const [core, messaging, driver] = await Promise.all(
      ['', 'messaging', 'drivers/rabbitmq'].map(load),
    )
    const old = core.holdfast({
      namespace: 'shop',
      queues: driver.rabbitmq((heartbeat: number) =>
        connect(`${urlOf('guest')}?heartbeat=${heartbeat}`),
      ),
      observe: [],
    })
    onTestFinished(() => old.stop())
    const { node } = open()
    const sides: Queue<string>[] = [queue(node, 'mixed'), messaging.queue(old, 'mixed')]
    const headers = { region: 'eu' }
    const ids: string[] = []
    for (const side of sides) ids.push((await side.send('ä', { headers })).id)
    await Promise.all([node.start(), old.start()])
    for (const [index, side] of [...sides, ...sides].entries()) {
      const seen: object[] = []
      // They fail only during the stop, or a retry with a short jitter could overtake the other message.
      let fail = () => {}
      const stopping = new Promise<void>((resolve) => {
        fail = resolve
      })
      async function handle(payload: string, { id, attempt, headers }: Delivery) {
        seen.push({ payload, id, attempt, headers })
        await stopping
        throw new Error('not now')
      }
      const backoff = { baseMs: 3_000, capMs: 3_000 }
      const consumer = side.consume(handle, { concurrency: 2, attemptsMax: 4, backoff })
      await expect.poll(() => seen.length, patience).toBe(2)
      await Promise.all([consumer.stop(), fail()])
      const expected = ids.map((id) => ({ payload: 'ä', id, attempt: index + 1, headers }))
      expect(seen).toEqual(expect.arrayContaining(expected))
    }
    const mixed = sides[0] as Queue<string>
    await untilDead(mixed, 2)
    const letter = {
      payload: 'ä',
      headers,
      attempts: 4,
      reason: expect.stringContaining('not now'),
    }
    expect(await lettersOf(mixed)).toMatchObject([letter, letter])
  }, 300_000)
})
