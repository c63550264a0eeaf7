/** NATS under faults: pauses, a leader that dies, a full store, refused users, and what other programs do to streams. */
import { jetstreamManager } from '@nats-io/jetstream'
import type { NatsConnection } from '@nats-io/transport-node'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { queue, topic } from '../../../src/api/messaging.ts'
import {
  cutter,
  engineSuiteWith,
  natsCluster,
  natsServer,
} from '../../../src/api/testing/engines.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import type { Delivery, QueueStore } from '../../../src/core/ports/queue-store.ts'
import { nats } from '../../../src/drivers/nats/driver.ts'
import {
  brokerNodes,
  expectLargeEntries,
  expectRewindAfterRestore,
  expectTopicThrough,
  natsConnection,
  patience,
  sendThrough,
} from '../../../tests/drivers/live-brokers.ts'

const nodeOn = brokerNodes('test')
const done = { outcome: 'done' } as const

async function started(settings?: object) {
  const server = await natsServer(settings)
  onTestFinished(() => server.stop())
  return server
}

function nodeWith(connection: NatsConnection, events?: string[]) {
  const driver = nats(connection)
  return nodeOn({ queues: driver, logs: driver }, events)
}
const queuesAt = async (url: string) => nodeWith(await natsConnection(url)).port('queues')

function collect(store: QueueStore, inFlightMax = 1) {
  const got: Delivery[] = []
  const lost: string[] = []
  const messageSource = store.receive(
    'orders',
    { inFlightMax, ttlMs: 2_000 },
    { delivered: (one) => void got.push(one), lost: (one) => void lost.push(one) },
  )
  return { got, lost, messageSource }
}

engineSuiteWith(describe, { controlled: true })('nats', 'NATS under faults', () => {
  test('QU-2: a consumer that is cut off loses first, and its late answer leaves the message to the next', async () => {
    const server = await started()
    await using proxy = await cutter(server.url)
    const store = await queuesAt(server.url)
    await store.publish('orders', { id: 'contested', body: '' })
    const old = collect(await queuesAt(proxy.url))
    await expect.poll(() => old.got, patience).toHaveLength(1)
    proxy.hold()
    const heir = collect(store)
    await expect.poll(() => heir.got, patience).toMatchObject([{ attempt: 2 }])
    expect(old.lost).toHaveLength(1)
    proxy.heal()
    expect(await old.messageSource.settle(old.got[0]?.receipt ?? '', done)).toBe('lost')
    expect(await store.stats('orders')).toMatchObject({ inFlight: 1 })
  })

  test('G-1, QD-1: a paused server gives unknown, a dead one not-applied, and a delay outlives both', async () => {
    const server = await started()
    const store = await queuesAt(server.url)
    const { got } = collect(store, 100)
    await store.publish('orders', { id: 'later', body: '', delayMs: 7_000 })
    const outcome = () =>
      store.publish('orders', { id: 'now', body: '' }).catch((error) => error.outcome)
    await server.pause()
    expect(await outcome()).toBe('unknown')
    await server.kill()
    await expect.poll(outcome, patience).toBe('not-applied')
    await server.restart()
    await expect.poll(() => got.map(({ message }) => message.id), patience).toContain('later')
  })

  test('QU-1: a server that is killed again and again, with its queue nearly empty, loses nothing', async () => {
    const server = await started()
    const node = nodeWith(await natsConnection(server.url))
    const orders = queue<string>(node, 'orders')
    const got = new Set<string>()
    orders.consume((text) => void got.add(text), { concurrency: 16, ttlMs: 1_000 })
    await node.start()
    const crash = () => server.kill().then(() => server.restart())
    for (let round = 1; round <= 10; round += 1) {
      await sendThrough(200, (number) => orders.send(`${round} ${number}`), crash)
      await expect.poll(() => got.size, patience).toBe(round * 200)
      if (round % 2 === 0) await crash()
    }
    // Not `inFlight`: after a kill, NATS 2.9 can go on counting messages that it has deleted as unacknowledged.
    await expect.poll(() => orders.stats(), patience).toMatchObject({ waiting: 0, dead: 0 })
  })

  test.each([
    ['a delayed message', { delayMs: 100, crashAt: 1 }],
    ['a retry that does not count', { counts: false }],
    ['a last permitted delivery', { max_deliver: 2 }],
  ])('a handler that crashes at once does not duplicate %s', async (_, options) => {
    const { delayMs = 0, crashAt = 2, counts = true, max_deliver = -1 } = options
    const server = await started()
    const proxy = await cutter(server.url)
    const store = await queuesAt(server.url)
    await store.publish('orders', { id: 'poison', body: '', delayMs })
    const { consumers, streams } = await jetstreamManager(await natsConnection(server.url))
    const ready = 'holdfast__test__orders__ready'
    await consumers.add(ready, { durable_name: 'holdfast', ack_policy: 'explicit', max_deliver })
    const crashing = await queuesAt(proxy.url)
    await new Promise((resolve) => {
      let deliveries = 0
      const source = crashing.receive(
        'orders',
        { inFlightMax: 2, ttlMs: 2_000 },
        {
          delivered({ receipt }) {
            if (++deliveries === crashAt) resolve(proxy.close())
            else void source.settle(receipt, { outcome: 'retry', delayMs: 0, counts })
          },
          lost() {},
        },
      )
    })
    const stored = async () =>
      (await streams.list().next()).reduce((sum, { state }) => sum + state.messages, 0)
    await expect.poll(stored).toBe(1)
  })

  test('a delayed message arrives soon after a clock that was a day behind is corrected', async () => {
    const connection = await natsConnection((await started()).url)
    const store = await nodeWith(connection).port('queues')
    await store.publish('orders', { id: 'later', body: '', delayMs: 100 })
    const postponed = connection.subscribe('$JS.ACK.>', { max: 1, callback() {} })
    const clock = vi.spyOn(Date, 'now').mockReturnValue(Date.now() - 86_400_000)
    onTestFinished(() => clock.mockRestore())
    const { got } = collect(store)
    await postponed.closed
    expect(got).toEqual([])
    clock.mockRestore()
    await expect.poll(() => got).toHaveLength(1)
  })

  test('with max_deliver 1, a clock that stays behind does not postpone a delayed message', async () => {
    const connection = await natsConnection((await started()).url)
    const store = await nodeWith(connection).port('queues')
    await store.publish('orders', { id: 'later', body: '', delayMs: 1_500 })
    const { consumers } = await jetstreamManager(connection)
    const config = { durable_name: 'holdfast', ack_policy: 'explicit', max_deliver: 1 }
    await consumers.add('holdfast__test__orders__delayed', config)
    const { now } = Date
    const clock = vi.spyOn(Date, 'now').mockImplementation(() => now() - 86_400_000)
    onTestFinished(() => clock.mockRestore())
    const { got } = collect(store)
    await expect.poll(() => got).toHaveLength(1)
  })

  test('QU-5: neither a lower limit nor a full store drops a message, and the error says why', async () => {
    const store = await queuesAt((await started({ jetstream: { max_file_store: 1_000_000 } })).url)
    let stored = 0
    async function fill(): Promise<void> {
      for (; stored < 50; stored += 1)
        await store.publish('orders', { id: 'a', body: 'x'.repeat(100_000) })
    }
    await expect(fill()).rejects.toMatchObject({
      outcome: 'not-applied',
      message: expect.stringContaining('insufficient'),
    })
    await store.declare('orders', { lengthMax: 1 })
    expect(await store.stats('orders')).toMatchObject({ ready: stored })
  })

  test('a user without the right to JetStream is refused at the start', async () => {
    const ada = { user: 'ada', password: 'wonderland', permissions: { publish: 'chat' } }
    const server = await started({ authorization: { users: [ada] } })
    const node = nodeWith(await natsConnection(server.url, { user: 'ada', pass: 'wonderland' }))
    queue(node, 'orders')
    await expect(node.start()).rejects.toThrow(/NATS refuses this user: Permissions Violation/)
  })

  test('a password that is refused after a reconnect is named by each call', async () => {
    const [first, second] = await Promise.all(
      ['old', 'new'].map((password) => started({ authorization: { user: 'ada', password } })),
    )
    await using proxy = await cutter(first?.url ?? '')
    const connection = await natsConnection(proxy.url, { user: 'ada', pass: 'old' })
    const store = await nodeWith(connection).port('queues')
    proxy.moveTo(second?.url ?? '')
    await connection.closed()
    await expect(store.publish('orders', { id: 'a', body: '' })).rejects.toThrow(
      'Authorization Violation',
    )
  })

  test('a consumer outlives its stream, and takes the message of another program', async () => {
    const connection = await natsConnection((await started()).url)
    const store = await nodeWith(connection).port('queues')
    const { got } = collect(store, 10)
    await store.publish('orders', { id: 'a', body: 'ours' })
    await expect.poll(() => got, patience).toHaveLength(1)
    await connection.request('$JS.API.STREAM.DELETE.holdfast__test__orders__ready', '', patience)
    await expect
      .poll(() => connection.request('holdfast.test.orders.ready', 'theirs', patience), patience)
      .toBeDefined()
    await expect
      .poll(() => got.map(({ message }) => message.body), patience)
      .toEqual(['ours', 'theirs'])
  })

  test('DL-2, DL-3: a group gives up a message with a key, though these queues refuse keys', async () => {
    const reported: string[] = []
    const node = nodeWith(await natsConnection((await started()).url), reported)
    const events = topic<string>(node, 'refused', { partitions: 1 })
    const group = events.group('ledger', { followers: 'continue' })
    const got: string[] = []
    group.consume(
      (text, { key }) =>
        text === 'bad' && got.length === 0 ? refuse('no') : void got.push(`${text} ${key}`),
      { concurrency: 1 },
    )
    await node.start()
    for (const text of ['bad', 'good']) await events.send(text, { key: 'k' })
    await expect.poll(() => group.stats(), patience).toMatchObject({ dead: 1, waiting: 0 })
    const { value: letter } = await group.deadLetters()[Symbol.asyncIterator]().next()
    expect(letter).toMatchObject({ key: 'k', reason: 'no' })
    expect(letter.headers).not.toHaveProperty('holdfast-copy')
    await group.redrive('all')
    await expect.poll(() => got, patience).toEqual(['good k', 'bad k'])
    expect(reported).toEqual(expect.arrayContaining(['queuesComposed', 'logsComposed']))
  })

  test('groups read the messages that replace lost ones, also in an existing work queue', async () => {
    const server = await started()
    const connection = await natsConnection(server.url)
    const { streams } = await jetstreamManager(connection as never)
    await streams.add({ name: 'ORDERS', subjects: ['orders'], retention: 'workqueue' })
    const existing = { 'restored-1': { stream: 'ORDERS', subject: 'orders' } }
    const nodes = [nats(connection), nats(connection, { existing })].map((logs) => nodeOn({ logs }))
    const [, folder = ''] = /Store Directory: +"(.+)"/.exec(server.log()) ?? []
    await expectRewindAfterRestore(nodes, server, folder)
  })

  test('G-11: the largest entries fit', async () => {
    const node = nodeWith(await natsConnection((await started()).url))
    await expectLargeEntries(await node.port('logs'), 'large')
  })

  describe('three servers, of which the leader is killed', () => {
    async function cluster(stream: string) {
      const servers = await natsCluster()
      onTestFinished(async () => void (await Promise.all(servers.map((one) => one.stop()))))
      const connection = await natsConnection(servers.map(({ url }) => url))
      async function killLeader(): Promise<void> {
        const reply = await connection.request(
          `$JS.API.STREAM.INFO.holdfast__test__${stream}`,
          '',
          patience,
        )
        const { leader } = reply.json<{ cluster: { leader: string } }>().cluster
        const server = servers.find(({ port }) => leader === `nats-${port}`)
        expect(server).toBeDefined()
        await server?.kill()
      }
      return { node: nodeWith(connection), killLeader }
    }

    test('QU-1: a queue loses nothing', async () => {
      const { node, killLeader } = await cluster('orders__ready')
      const orders = queue<number>(node, 'orders')
      const got = new Set<number>()
      orders.consume((number) => void got.add(number), { concurrency: 8, ttlMs: 2_000 })
      await node.start()
      await sendThrough(300, (number) => orders.send(number), killLeader)
      await expect.poll(() => got.size, patience).toBe(300)
    })

    test('QU-1, KO-1: a topic loses nothing and keeps its order', async () => {
      const { node, killLeader } = await cluster('failover__log-0')
      await expectTopicThrough(node, 'failover', killLeader)
    })
  })
})
