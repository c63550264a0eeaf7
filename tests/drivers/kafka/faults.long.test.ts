/** Kafka under faults and beside other programs: logins, pauses, transactions, deleted topics, and leaders that die. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Admin, CompressionTypes, Partitioners } from 'kafkajs'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { outbox, topic } from '../../../src/api/messaging.ts'
import {
  engineSuiteWith,
  type KafkaServer,
  kafkaCluster,
  kafkaServer,
} from '../../../src/api/testing/engines.ts'
import { kafka } from '../../../src/drivers/kafka/driver.ts'
import {
  brokerNodes,
  expectLargeEntries,
  expectRewindAfterRestore,
  expectTopicThrough,
  kafkaDrivers,
  kafkaJsAt,
  patience,
} from '../../../tests/drivers/live-brokers.ts'
import { userDatabase } from '../../scenarios/user-database.sim.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const nodeOn = brokerNodes('test')
const login = { user: 'ada', password: 'wonderland' }
const drivers = Object.entries(kafkaDrivers)

async function adminAt(url: string): Promise<Admin> {
  const admin = kafkaJsAt([url]).admin()
  onTestFinished(() => admin.disconnect())
  await admin.connect()
  return admin
}

engineSuite('kafka', 'one Kafka', () => {
  let server: KafkaServer
  beforeAll(async () => {
    server = await kafkaServer({ login })
  })
  afterAll(() => server.stop())

  describe.each(drivers)('over %s', (client, driverAt) => {
    const opened = () => nodeOn({ logs: driverAt([server.url]) }).port('logs')

    test('the right password sends, and a wrong one is refused at the start', async () => {
      await topic(nodeOn({ logs: driverAt([server.secondUrl], login) }), 'login').send('hello')
      const node = nodeOn({ logs: driverAt([server.secondUrl], { ...login, password: 'guessed' }) })
      topic(node, 'login')
      const error = await node.start().catch((thrown) => thrown)
      expect(error).toMatchObject({
        outcome: 'invalid',
        message: expect.stringMatching(/authentication failed/i),
      })
      expect(error.message).not.toContain('guessed')
    })

    test('G-11: the largest entries fit', async () =>
      expectLargeEntries(await opened(), `large-${client}`))

    test('OB-2: of the transactions of another program, only those that commit are read', async () => {
      const [logs, log] = [await opened(), `foreign-${client}`]
      await logs.declare(log, { partitions: 1 })
      const producer = kafkaJsAt([server.url]).producer({
        transactionalId: log,
        idempotent: true,
        createPartitioner: Partitioners.DefaultPartitioner,
      })
      onTestFinished(() => producer.disconnect())
      await producer.connect()
      for (const end of ['abort', 'commit', 'abort', 'abort', 'commit'] as const) {
        const transaction = await producer.transaction()
        await transaction.send({
          topic: `test.${log}`,
          compression: CompressionTypes.GZIP,
          messages: [{ value: end }],
        })
        await logs.append(log, { id: 'a', body: '-' })
        await transaction[end]()
      }
      for (const limit of [1, 100]) {
        const bodies: string[] = []
        for (let after = 'oldest'; bodies.length < 7;) {
          const { entries, next } = await logs.read(log, 0, after, { limit, waitMs: 30_000 })
          bodies.push(...entries.map(({ body }) => body))
          after = next
        }
        expect(bodies.join('')).toBe('-commit---commit-')
      }
    })

    test("an operator's topic keeps its settings, and a compacted one is refused", async () => {
      const [logs, admin] = [await opened(), await adminAt(server.url)]
      const made = (log: string, name: string, value: string) => ({
        topic: `test.${log}`,
        numPartitions: 1,
        configEntries: [{ name, value }],
      })
      const [small, compact] = [`small-${client}`, `compact-${client}`]
      const unclean = 'unclean.leader.election.enable'
      const topics = [
        made(small, 'max.message.bytes', '1000'),
        made(compact, 'cleanup.policy', 'compact'),
        made(`unclean-${client}`, unclean, 'true'),
      ]
      await admin.createTopics({ topics, waitForLeaders: false })
      expect(await logs.declare(small, { retainMs: 60_000 })).toMatchObject({
        partitions: 1,
        retainMs: 60_000,
      })
      await expect(logs.append(small, { id: 'a', body: 'x'.repeat(2_000) })).rejects.toMatchObject({
        outcome: 'invalid',
      })
      await Promise.all([...'abc'].map((id) => logs.append(small, { id, body: 'x'.repeat(600) })))
      await expect(logs.declare(small, { lengthMax: 5 })).rejects.toThrow('lengthMax')
      await expect(logs.read(small, 0, '0000000000000009-0', { limit: 1 })).rejects.toThrow(
        'has lost entries',
      )
      await expect(logs.declare(compact, {})).rejects.toThrow('is compacted')
      await logs.declare(`unclean-${client}`, {})
      const { resources } = await admin.describeConfigs({
        includeSynonyms: false,
        resources: [{ type: 2, name: `test.unclean-${client}`, configNames: [unclean] }],
      })
      expect(resources[0]?.configEntries).toMatchObject([{ configValue: 'false' }])
    })

    test('a send that is retried across a frozen broker is stored once', async () => {
      const events: string[] = []
      const logs = await nodeOn({ logs: driverAt([server.url]) }, events).port('logs')
      const log = `frozen-${client}`
      await logs.declare(log, { partitions: 1 })
      const append = (id: string) => logs.append(log, { id, body: '' })
      await append('before')
      await server.pause()
      onTestFinished(server.resume)
      events.length = 0
      const retried = append('during')
      await expect.poll(() => events, patience).toContain('backgroundFailed')
      await server.resume()
      await retried
      await append('after')
      const admin = await adminAt(server.url)
      // A broker that has missed its heartbeats briefly leads no partition.
      const offsets = await vi.waitFor(() => admin.fetchTopicOffsets(`test.${log}`), patience)
      expect(offsets).toMatchObject([{ high: '3' }])
    })

    test('G-1: an append to a paused broker is unknown, and the next one works', async () => {
      const impatient = driverAt([server.url], undefined, { retryForMs: 0 })
      const [logs, log] = [await nodeOn({ logs: impatient }).port('logs'), `paused-${client}`]
      const append = () => logs.append(log, { id: 'a', body: '' })
      // The controller may still fence the broker for its previous pause.
      await expect.poll(append, patience).toBeDefined()
      await server.pause()
      await expect(append().finally(server.resume)).rejects.toMatchObject({ outcome: 'unknown' })
      await expect.poll(append, patience).toBeDefined()
    })
  })

  test('OB-4: what an outbox commits while the broker is dead arrives in its order', async () => {
    const database = userDatabase()
    const node = nodeOn({
      logs: kafka([new URL(server.url).host]),
      database: sqlite(database as never),
    })
    const [events, mail] = [topic<number>(node, 'relayed'), outbox(node, 'mail')]
    const got = new Set<number>()
    events.group('ledger').consume((number) => void got.add(number), { concurrency: 4 })
    await node.start()
    await server.kill()
    const numbers = [...Array(50).keys()]
    for (const number of numbers)
      database.transact((tx) => mail.send(tx, events, number, { key: 'k' }))
    await server.restart()
    await expect.poll(() => [...got], patience).toEqual(numbers)
  })

  test('a group reads a topic that was deleted and created again from its beginning', async () => {
    const admin = await adminAt(server.url)
    for (const incarnation of ['first', 'second']) {
      const node = nodeOn({ logs: kafka([new URL(server.url).host]) })
      const events = topic<string>(node, 'again', { partitions: 1 })
      const got: string[] = []
      events.group('ledger').consume((text) => void got.push(text), { concurrency: 1 })
      await events.send(incarnation)
      await node.start()
      await expect.poll(() => got, patience).toEqual([incarnation])
      await node.stop()
      await admin.deleteTopics({ topics: ['test.again'] })
      await expect.poll(() => admin.listTopics(), patience).not.toContain('test.again')
    }
  })

  test.each([
    ['kafkajs', 'kafkajs'],
    ['platformatic', 'kafkajs'],
  ] as const)('so does a group on an existing topic, over %s and then %s', async (...clients) => {
    const admin = await adminAt(server.url)
    const name = `payments-${clients[0]}`.padEnd(200, '-')
    const [before, after] = clients
    async function serve(client: typeof before, sent: readonly string[]): Promise<void> {
      const existing = { [before]: name }
      const node = nodeOn({ logs: kafkaDrivers[client]([server.url], undefined, { existing }) })
      const payments = topic<string>(node, before)
      const got: string[] = []
      payments.group('ledger').consume((text) => void got.push(text), { concurrency: 1 })
      for (const text of sent) await payments.send(text)
      await node.start()
      await expect.poll(() => got, patience).toEqual(sent)
      await node.stop()
    }
    const create = () => admin.createTopics({ topics: [{ topic: name, numPartitions: 1 }] })
    await create()
    await serve(before, ['a', 'b'])
    await serve(after, ['c'])
    await admin.deleteTopics({ topics: [name] })
    await expect.poll(() => admin.listTopics(), patience).not.toContain(name)
    await create()
    await serve(after, ['d', 'e', 'f', 'g'])
  })
})

engineSuite('kafka', 'a Kafka that is restored from a copy', () => {
  test('groups of both kinds read the messages that replace lost ones', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-kafka-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const server = await kafkaServer({ settings: { 'log.dirs': folder } })
    onTestFinished(() => server.stop())
    const nodes = drivers.map(([client, driverAt]) => {
      const groups = client === 'kafkajs' ? 'records' : 'kafka'
      return nodeOn({ logs: driverAt([server.url], undefined, { groups }) })
    })
    // Kafka's own groups lose their latest offsets too, but their members do not know that.
    await expectRewindAfterRestore(nodes, server, folder)
  }, 400_000)
})

engineSuite('kafka', 'three Kafkas', () => {
  let servers: readonly KafkaServer[]
  beforeAll(async () => {
    servers = await kafkaCluster({ settings: { 'default.replication.factor': 1 } })
  }, 240_000)
  afterAll(() => Promise.all(servers.map((server) => server.stop())))

  describe.each(drivers)('over %s', (client, driverAt) => {
    test("a new topic has three replicas, although Kafka's default is one", async () => {
      const urls = servers.map(({ url }) => url)
      const logs = await nodeOn({ logs: driverAt(urls) }).port('logs')
      await logs.declare(`replicas-${client}`, { partitions: 1 })
      const admin = await adminAt(urls[0] ?? '')
      const { topics } = await admin.fetchTopicMetadata({ topics: [`test.replicas-${client}`] })
      expect(topics[0]?.partitions[0]?.replicas).toHaveLength(3)
    })

    test.each(['kill', 'pause'] as const)(
      'QU-1, KO-1: %s of a leader loses nothing and keeps the order',
      async (fault) => {
        // Each broker leads one of the three partitions. KafkaJS never gets past a paused first address.
        const victim = servers[client === 'kafkajs' && fault === 'pause' ? 1 : 0] as KafkaServer
        const node = nodeOn({ logs: driverAt(servers.map(({ url }) => url)) })
        await expectTopicThrough(node, `${fault}-${client}`, () => victim[fault]())
        await victim.kill()
        await victim.restart()
      },
    )
  })
})
