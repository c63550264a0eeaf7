/** What NATS refuses, and the permissions that its page lists. */
import { readFileSync } from 'node:fs'
import { connect as connectOld } from 'nats'
import { describe, expect, onTestFinished, test } from 'vitest'
import { queue, topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import { nats } from '../../../src/drivers/nats/driver.ts'
import type { NatsOptions } from '../../../src/drivers/nats/options.ts'
import { natsConnection } from '../../../tests/drivers/live-brokers.ts'
import { listed, otherProgram, shopNodes, startedNats } from '../../../tests/drivers/live-nats.ts'

const page = readFileSync(new URL('../../../docs/engines/nats.md', import.meta.url), 'utf8')
const quickly = { concurrency: 4, attemptsMax: 2, backoff: { baseMs: 20, capMs: 50 } }
const admin = { user: 'admin', pass: 'secret' }
const failure = (code: string, text: RegExp) => ({ code, message: expect.stringMatching(text) })

/** The subjects in the rows of the page's table. */
function permissionsOf(...roles: string[]): { publish: string[]; subscribe: string[] } {
  const rows = roles.map(
    (role) =>
      page
        .split('\n')
        .find((line) => line.startsWith(`| ${role} |`))
        ?.split('|') ?? [],
  )
  const column = (index: number) =>
    rows.flatMap((row) => row[index]?.match(/(?<=`)[^`, ]+(?=`)/g) ?? [])
  expect(rows).not.toContainEqual([])
  return { publish: column(2), subscribe: ['_INBOX.>', ...column(3)] }
}

async function serverWith(permissions: Record<string, object>) {
  const users = Object.entries({ admin: {}, ...permissions }).map(([user, own]) => ({
    user,
    password: 'secret',
    permissions: own,
  }))
  const server = await startedNats({ authorization: { users } })
  const nodeOn = shopNodes()
  const as = (user: string, options?: NatsOptions) =>
    nodeOn(nats(server.url.replace('//', `//${user}:secret@`), options))
  return { server, as, nodeOn, other: await otherProgram(server.url, admin) }
}

async function accountWith(jetstream: object | undefined, options?: NatsOptions) {
  const users = [{ user: 'admin', password: 'secret' }]
  const { url } = await startedNats({ accounts: { shop: { users, jetstream } } })
  return { url, ...shopNodes()(nats(url.replace('//', '//admin:secret@'), options)) }
}

engineSuiteWith(describe, { controlled: true })('nats', 'the permissions on the page', () => {
  test('are enough for each role in our own streams', async () => {
    const { server, as } = await serverWith({
      sender: permissionsOf('send'),
      worker: permissionsOf('consume'),
      reader: permissionsOf('read stats and dead letters'),
      operator: permissionsOf('redrive'),
    })
    const sender = as('sender').node
    await queue(sender, 'orders', { lengthMax: 10 }).send('queued', { delayMs: 50 })
    const placed = topic(sender, 'placed', { partitions: 1 })
    for (const text of ['logged', 'a', 'b']) await placed.send(text)
    const worker = as('worker')
    const got: unknown[] = []
    let isFixed = false
    function handle(text: unknown): void {
      if (!isFixed && String(text).length > 1) throw new Error('not yet')
      got.push(text)
    }
    queue(worker.node, 'orders').consume(handle, quickly)
    topic(worker.node, 'placed').group('ledger').consume(handle, quickly)
    await worker.node.start()
    const both = ({ node }: typeof worker) => [
      queue(node, 'orders'),
      topic(node, 'placed').group('ledger'),
    ]
    await expect.poll(() => worker.events()).toMatch(/not yet/)
    await expect.poll(() => got).toEqual(['a', 'b'])
    for (const one of both(as('reader'))) {
      await expect.poll(() => one.stats()).toMatchObject({ dead: 1, waiting: 0 })
      expect(await listed(one.deadLetters())).toHaveLength(1)
    }
    isFixed = true
    for (const one of both(as('operator'))) expect(await one.redrive('all')).toBe(1)
    await expect.poll(() => got.toSorted()).toEqual(['a', 'b', 'logged', 'queued'])
    expect(server.log()).not.toContain('Violation')
  })

  test('are enough for each role in an existing stream', async () => {
    const { as, other } = await serverWith({
      sender: permissionsOf('send to an existing stream'),
      worker: permissionsOf('consume an existing stream as a queue'),
      creator: permissionsOf(
        'consume an existing stream as a queue',
        'create consumers on an existing stream',
      ),
      member: permissionsOf('consume an existing stream as a topic', 'consume'),
    })
    await other.api.streams.add({ name: 'ORDERS', subjects: ['orders.>'] })
    for (const durable_name of ['shipping', 'ledger']) {
      await other.api.consumers.add('ORDERS', { durable_name, ack_policy: 'explicit' })
    }
    const orders = { stream: 'ORDERS', subject: 'orders.>' }
    const sender = as('sender', { existing: { orders } }).node
    const headers = { 'nats-subject': 'orders.new' }
    await queue(sender, 'orders').send('good', { headers })
    await topic(sender, 'orders').send('bad', { headers })
    const worker = as('worker', { existing: { orders: { ...orders, consumer: 'shipping' } } })
    const creator = as('creator', { existing: { orders } })
    const member = as('member', {
      existing: { orders: { ...orders, groups: { ledger: 'ledger' } } },
    })
    const got: string[] = []
    queue(worker.node, 'orders').consume((text, { attempt }) => {
      if (attempt === 1) throw new Error('not yet')
      return text === 'bad' ? refuse('no') : void got.push(`worker ${text}`)
    }, quickly)
    queue(creator.node, 'orders').consume((text) => void got.push(`creator ${text}`), quickly)
    topic(member.node, 'orders')
      .group('ledger')
      .consume((text) => void got.push(`member ${text}`), quickly)
    await Promise.all([worker, creator, member].map(({ node }) => node.start()))
    await expect
      .poll(() => got.toSorted())
      .toEqual(['creator bad', 'creator good', 'member bad', 'member good', 'worker good'])
    expect(creator.events() + member.events()).not.toContain('backgroundFailed')
    // The worker may not store a dead letter, so the message stays.
    await expect.poll(worker.events).toMatch(/dead letters .* Permissions Violation/)
    expect(await other.api.consumers.info('ORDERS', 'shipping')).toMatchObject({
      num_ack_pending: 1,
    })
  })
})

engineSuiteWith(describe, { controlled: true })('nats', 'refusals of NATS', () => {
  test.each(['@nats-io/transport-node', 'nats'])(
    'a connection of %s works, and names each missing permission',
    async (client) => {
      const without = (deny: string) => ({ publish: { deny: [deny] } })
      const { server, nodeOn } = await serverWith({
        mute: without('holdfast.>'),
        idle: without('$JS.API.CONSUMER.MSG.NEXT.>'),
        unheard: without('$JS.ACK.>'),
        deaf: { subscribe: ['chat'] },
        own: { subscribe: ['answers.>'] },
      })
      async function as(user: string, more = {}) {
        const options = { servers: server.url, user, pass: 'secret', ...more }
        const connection = await (client === 'nats'
          ? connectOld(options)
          : natsConnection(server.url, options))
        onTestFinished(() => connection.close())
        const watched = nodeOn(nats(connection))
        return { ...watched, orders: queue(watched.node, 'orders') }
      }
      await expect((await as('mute')).orders.send(1)).rejects.toMatchObject(
        failure('configuration', /Publish to "holdfast.shop.orders.ready"/),
      )
      await expect((await as('deaf')).orders.send(1)).rejects.toMatchObject(
        failure('configuration', /Subscription to "_INBOX/),
      )
      const own = await as('own', { inboxPrefix: 'answers' })
      await own.orders.send(1)
      for (const [user, subject] of [
        ['idle', 'API.CONSUMER.MSG.NEXT'],
        ['unheard', 'ACK'],
      ] as const) {
        const { node, orders, events } = await as(user)
        orders.consume(() => {}, { ...quickly, ttlMs: 1_000 })
        await node.start()
        await expect.poll(events).toContain(`Permissions Violation for Publish to "$JS.${subject}`)
        await node.stop()
      }
      const got: unknown[] = []
      own.orders.consume((value) => void got.push(value), {
        ...quickly,
        attemptsMax: 100,
        ttlMs: 1_000,
      })
      const placed = topic(own.node, 'placed', { partitions: 1 })
      for (const value of [2, 3]) await placed.send(value)
      placed.group('ledger').consume((value) => void got.push(value), quickly)
      await own.node.start()
      await expect.poll(() => got.toSorted()).toEqual([1, 2, 3])
      await expect.poll(own.events).toContain('Subscription to "holdfast.shop.placed.changes"')
    },
  )

  test('wrong credentials, and JetStream off in the server or the account, are invalid', async () => {
    const account = await accountWith(undefined)
    await expect(queue(account.node, 'orders').send(1)).rejects.toMatchObject(
      failure('configuration', /not enabled for account/),
    )
    const sendTo = (url: string) => queue(shopNodes()(nats(url)).node, 'orders').send(1)
    await expect(sendTo(account.url.replace('//', '//admin:wrong@'))).rejects.toMatchObject(
      failure('configuration', /Authorization/),
    )
    await expect(sendTo((await startedNats({ jetstream: false })).url)).rejects.toMatchObject(
      failure('configuration', /JetStream (is )?not enabled/),
    )
  })

  test('an account that requires max_bytes gets a size that fits, and a full queue drops nothing', async () => {
    const { url, node, events } = await accountWith({
      max_bytes_required: true,
      max_file: 6_400_000,
    })
    await topic(node, 'placed').send(1)
    const orders = queue(node, 'orders')
    for (const _ of [1, 2]) await orders.send('x'.repeat(40_000))
    await expect(orders.send('x'.repeat(40_000))).rejects.toMatchObject({ code: 'limit-exceeded' })
    expect(await orders.stats()).toMatchObject({ waiting: 2 })
    expect(events()).toMatch(/streamSizeChosen 100000[\s\S]*maximum bytes exceeded/)
    const login = url.replace('//', '//admin:secret@')
    await queue(shopNodes()(nats(login, { streamSizeBytesMax: 5_000 })).node, 'mails').send(1)
    const { api } = await otherProgram(url, admin)
    expect((await api.streams.info('holdfast__shop__mails__ready')).config.max_bytes).toBe(5_000)
  })

  test('the limits of an account are named', async () => {
    const few = await accountWith({ max_streams: 1 })
    await topic(few.node, 'placed', { partitions: 1 }).send(1)
    await expect(queue(few.node, 'orders').send(1)).rejects.toMatchObject(
      failure('configuration', /stream holdfast__shop__orders.*maximum number of streams/),
    )
    const small = await accountWith({ max_file: 50_000 })
    const orders = queue(small.node, 'orders')
    const sendMuch = async () => {
      for (const _ of [1, 2, 3]) await orders.send('x'.repeat(40_000))
    }
    await expect(sendMuch()).rejects.toMatchObject({
      outcome: 'not-applied',
      message: expect.stringMatching(/resource/),
    })
  })

  test('a consumer stays within the limits of the server', async () => {
    const { url } = await startedNats({
      jetstream: { limits: { max_request_batch: 3, max_ack_pending: 5 } },
    })
    const { node, events } = shopNodes()(nats(url))
    const orders = queue(node, 'orders')
    let handled = 0
    orders.consume(() => void handled++, { concurrency: 50 })
    await node.start()
    await Promise.all(
      Array.from({ length: 40 }, (_, index) => orders.send(index, { delayMs: index })),
    )
    await expect.poll(() => handled).toBe(40)
    expect(events()).not.toContain('backgroundFailed')
  })

  test('a missing, full or narrow existing stream is named', async () => {
    const server = await startedNats({ max_payload: 8_192 })
    const { api } = await otherProgram(server.url)
    await api.streams.add({
      name: 'ORDERS',
      subjects: ['orders.>'],
      max_msgs: 2,
      discard: 'new',
      max_msg_size: 1_024,
    })
    await api.consumers.add('ORDERS', {
      durable_name: 'pushed',
      deliver_subject: 'pushed',
      ack_policy: 'explicit',
    })
    const orders = { stream: 'ORDERS', subject: 'orders.new' }
    const existing = {
      orders,
      gone: { stream: 'GONE', subject: 'gone' },
      misspelt: { ...orders, subject: 'order.new' },
      unknown: { ...orders, consumer: 'unknown' },
      pushed: { ...orders, consumer: 'pushed' },
    }
    const { node } = shopNodes()(nats(server.url, { existing }))
    const causes = {
      gone: /GONE .* does not exist/,
      misspelt: /has the subjects orders.>/,
      unknown: /has no consumer unknown/,
      pushed: /is a push consumer/,
    }
    for (const [name, text] of Object.entries(causes)) {
      await expect(queue(node, name).send(1)).rejects.toMatchObject(failure('configuration', text))
    }
    const senders = [queue(node, 'orders'), topic(node, 'orders')]
    for (const one of senders) {
      await expect(one.send('x'.repeat(2_000))).rejects.toMatchObject(
        failure('invalid-argument', /ORDERS.*max_msg_size/),
      )
      await expect(one.send('x'.repeat(9_000))).rejects.toMatchObject(
        failure('invalid-argument', /max_payload/),
      )
      await one.send(1)
    }
    for (const one of senders)
      await expect(one.send(1)).rejects.toMatchObject({
        code: 'limit-exceeded',
        outcome: 'not-applied',
      })
    await api.streams.delete('ORDERS')
    for (const one of senders)
      await expect(one.send(1)).rejects.toMatchObject(
        failure('configuration', /ORDERS .* does not exist/),
      )
  })

  test('every call ends while the server is frozen, and only a published message is unknown', async () => {
    const server = await startedNats()
    await (await otherProgram(server.url)).api.streams.add({ name: 'ORDERS', subjects: ['orders'] })
    const existing = { orders: { stream: 'ORDERS', subject: 'orders' } }
    const { node } = shopNodes()(nats(server.url, { existing }))
    const orders = queue(node, 'orders')
    await orders.send(1)
    await server.pause()
    const calls = [
      orders.send(2),
      orders.stats(),
      listed(orders.deadLetters()),
      orders.redrive('all'),
      queue(node, 'new').send(1),
    ]
    const outcomes = await Promise.all(calls.map((call) => call.catch((error) => error.outcome)))
    expect(outcomes).toEqual([
      'unknown',
      'not-applied',
      'not-applied',
      'not-applied',
      'not-applied',
    ])
    await node.stop()
  })
})
