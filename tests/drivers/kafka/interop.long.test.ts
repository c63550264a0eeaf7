/** Kafka topics that other programs own, over both clients. The other program is plain KafkaJS. */
import { createHash } from 'node:crypto'
import { type Admin, type KafkaMessage, Partitioners, type Producer } from 'kafkajs'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { rawBytes } from '../../../src/api/codecs.ts'
import { topic } from '../../../src/api/messaging.ts'
import {
  type Cutter,
  cutter,
  engineSuiteWith,
  type KafkaServer,
  kafkaServer,
} from '../../../src/api/testing/engines.ts'
import type { LogStore, StoredEntry } from '../../../src/core/ports/log-store.ts'
import { until } from '../../../src/testing/engines/until.ts'
import {
  brokerNodes,
  kafkaDrivers,
  kafkaJsAt,
  patience,
} from '../../../tests/drivers/live-brokers.ts'

const nodeOn = brokerNodes('test')
const binary = Buffer.from([0, 0, 0, 0, 0, 0, 0xff, 7])
const binaryText = `holdfast-base64:${binary.toString('base64')}`
const numbers = (count: number): number[] => [...Array(count).keys()]

async function readAll(logs: LogStore, log: string, partition = 0): Promise<StoredEntry[]> {
  const all: StoredEntry[] = []
  for (let after = 'oldest'; ;) {
    const { entries, next } = await logs.read(log, partition, after, { limit: 100 })
    if (entries.length === 0) return all
    all.push(...entries)
    after = next
  }
}

engineSuiteWith(describe, { controlled: true })('kafka', 'existing topics of Kafka', () => {
  let server: KafkaServer
  let network: Cutter
  let admin: Admin
  let producer: Producer
  beforeAll(async () => {
    network = await cutter('kafka://127.0.0.1:1')
    server = await kafkaServer({
      proxyPort: network.port,
      settings: { 'log.cleaner.backoff.ms': 200 },
    })
    network.moveTo(server.secondUrl)
    const other = kafkaJsAt([server.url])
    admin = other.admin()
    producer = other.producer({ createPartitioner: Partitioners.DefaultPartitioner })
    await Promise.all([admin.connect(), producer.connect()])
  })
  afterAll(async () => {
    await Promise.all([admin.disconnect(), producer.disconnect(), network.close()])
    await server.stop()
  })

  async function create(name: string, numPartitions = 1, configs = {}): Promise<void> {
    const configEntries = Object.entries<string>(configs).map(([name, value]) => ({ name, value }))
    const topics = [{ topic: name, numPartitions, configEntries }]
    await admin.createTopics({ topics, waitForLeaders: false })
    await until(`${name} exists`, 30_000, () => admin.fetchTopicOffsets(name))
  }

  describe.each(Object.entries(kafkaDrivers))('over %s', (client, driverAt) => {
    /** A node whose log `log` is a new topic of the other program. */
    async function joined(label: string, partitions = 1, configs = {}) {
      const [log, name, events] = [`${label}-${client}`, `prod_${label}.${client}`, [] as string[]]
      await create(name, partitions, configs)
      const logs = driverAt([server.url], undefined, { existing: { [log]: name } })
      return { log, name, events, node: nodeOn({ logs }, events) }
    }

    test('bytes, key and headers of a plain producer survive a retry, a dead letter and a redrive', async () => {
      const { log, name, node } = await joined('in', 1, { 'max.message.bytes': '4000000' })
      const value = Buffer.alloc(2_500_000, binary)
      const headers = { tenant: 'eu', stamp: binary, long: 'h'.repeat(20_000) }
      await producer.send({
        topic: name,
        messages: [
          { key: binary, value, headers },
          { key: 'gone', value: null },
        ],
      })
      const seen: object[] = []
      const group = topic(node, log, { codec: rawBytes }).group('archive')
      group.consume(
        (payload, { key, headers }) => {
          seen.push({ key, headers, payload: payload && value.equals(payload) })
          if (payload !== null && seen.length <= 3) throw new Error('not yet')
        },
        { attemptsMax: 2, backoff: { baseMs: 2_000, capMs: 2_000 } },
      )
      await node.start()
      await expect.poll(async () => (await group.stats()).dead, patience).toBe(1)
      await group.redrive('all')
      await expect.poll(() => seen.length, patience).toBe(4)
      const large = { key: binaryText, headers: { ...headers, stamp: binaryText }, payload: true }
      expect(seen).toMatchObject([large, { key: 'gone', payload: null }, large, large])
    })

    test('a plain consumer gets bytes, headers and tombstones, in the partitions of its own producer', async () => {
      const { log, name, node } = await joined('out', 7)
      const keys = numbers(30).map((number) => `kü-${'x'.repeat(number)}`)
      const out = topic<Uint8Array | null>(node, log, { codec: rawBytes })
      await out.send(binary, { key: binaryText, id: 'a', headers: { stamp: binaryText } })
      await out.sendAll(keys.map((key) => ({ key, payload: null })))
      await producer.send({
        topic: name,
        messages: [binary, ...keys].map((key) => ({ key, value: 'plain' })),
      })
      const got: (KafkaMessage & { partition: number })[] = []
      const consumer = kafkaJsAt([server.url]).consumer({ groupId: name, maxWaitTimeInMs: 100 })
      onTestFinished(() => consumer.disconnect())
      await consumer.subscribe({ topic: name, fromBeginning: true })
      await consumer.run({
        eachMessage: async ({ message, partition }) => void got.push({ ...message, partition }),
      })
      await expect.poll(() => got.length, patience).toBe(62)
      expect(new Set(got.map(({ key, partition }) => `${key}/${partition}`)).size).toBe(31)
      expect(got.filter(({ value }) => value === null)).toHaveLength(30)
      expect(got.find(({ key }) => key?.equals(binary))).toMatchObject({
        value: binary,
        headers: { stamp: binary, 'x-holdfast-id': Buffer.from('a') },
      })
    })

    test.each(['gzip', 'snappy', 'lz4', 'zstd'])(
      "batches that Kafka's own code compressed with %s are read",
      async (codec) => {
        const { log, name, node } = await joined(codec, 1, { 'compression.type': codec })
        const noise = (number: number) => createHash('sha512').update(`${number}`).digest('base64')
        // Several blocks, of which some do not compress.
        const values = numbers(3_000).map((number) =>
          number < 1_500 ? noise(number) : 'ab'.repeat(number % 300),
        )
        await producer.send({ topic: name, messages: values.map((value) => ({ value })) })
        const bodies = (await readAll(await node.port('logs'), log)).map(({ body }) => body)
        expect(bodies).toEqual(values)
      },
    )

    test('a group that began at the end reads an added partition from its start', async () => {
      const { log, name, node } = await joined('grown')
      const got: unknown[] = []
      topic(node, log)
        .group('late', { start: 'newest' })
        .consume((one) => void got.push(one), { concurrency: 2, ttlMs: 8_000 })
      await node.start()
      await producer.send({ topic: name, messages: [{ value: '1' }] })
      await expect.poll(() => got, patience).toEqual([1])
      await admin.createPartitions({ topicPartitions: [{ topic: name, count: 2 }] })
      const later = nodeOn({ logs: driverAt([server.url], undefined, { existing: { log: name } }) })
      const logs = await later.port('logs')
      await expect.poll(() => logs.declare('log', {}), patience).toMatchObject({ partitions: 2 })
      // Java's producer puts this key into partition 1 of 2.
      expect(await logs.append('log', { id: 'b', key: 'd', body: '2' })).toMatch(/-1$/)
      await expect.poll(() => got, patience).toEqual([1, 2])
    })

    test('a compacted topic is read across its gaps, and a record without a key is refused alone', async () => {
      const configs = {
        'cleanup.policy': 'compact',
        'segment.ms': '100',
        'min.cleanable.dirty.ratio': '0.01',
      }
      const { log, name, node } = await joined('state', 1, configs)
      const logs = await node.port('logs')
      const results = await Promise.allSettled([
        logs.append(log, { id: '1', key: 'kept', body: 'old' }),
        logs.append(log, { id: '2', body: 'no key' }),
        logs.append(log, { id: '3', key: 'changed', body: 'old' }),
      ])
      expect(results).toMatchObject([
        { status: 'fulfilled' },
        { reason: { outcome: 'invalid' } },
        { status: 'fulfilled' },
      ])
      await producer.send({
        topic: name,
        messages: ['also', 'changed'].map((key) => ({ key, value: 'old' })),
      })
      // Large, so that it does not come along with the batch before it.
      const last = 'n'.repeat(300_000)
      async function compacted(): Promise<string[]> {
        await producer.send({ topic: name, messages: [{ key: 'changed', value: last }] })
        const entries = await readAll(logs, log)
        expect(entries.at(-1)?.body).toBe(last)
        return entries.filter(({ body }) => body === 'old').map(({ key = '' }) => key)
      }
      await expect.poll(compacted, { ...patience, interval: 500 }).toEqual(['kept', 'also'])
    })

    test('a send whose answer was lost is repeated, and stored once', async () => {
      const log = `lost-${client}`
      const texts = topic(nodeOn({ logs: driverAt([network.url]) }), log, { partitions: 1 })
      const end = async () => (await admin.fetchTopicOffsets(`test.${log}`))[0]?.high
      await texts.send('first')
      network.hold('replies')
      const sent = texts.send('second')
      await expect.poll(end, patience).toBe('2')
      network.reset()
      network.heal()
      await sent
      await texts.send('third')
      expect(await end()).toBe('3')
    })

    test('an existing topic is neither created nor reconfigured', async () => {
      const { log, name, node } = await joined('fixed', 2)
      await topic(node, log, { retainMs: 60_000 }).send(1)
      const longer = (await node.port('logs')).declare(log, { retainMs: 604_800_001 })
      await expect(longer).rejects.toThrow('raise its retention')
      expect(await (await node.port('logs')).declare(log, {})).toMatchObject({
        partitions: 2,
        retainMs: 604_800_000,
      })
      const lacking = nodeOn({
        logs: driverAt([server.url], undefined, { existing: { log: `${name}s` } }),
      })
      await expect(topic(lacking, 'log').send(1)).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringContaining(`no topic "${name}s"`),
      })
      expect(await admin.listTopics()).not.toContain(`${name}s`)
    })

    test('a name that is escaped warns if the unescaped topic exists', async () => {
      await create(`test.order_${client}`)
      const events: string[] = []
      const node = nodeOn({ logs: driverAt([server.url]) }, events)
      await topic(node, `other_${client}`, { partitions: 1 }).send(1)
      expect(events).not.toContain('topicNameEscaped')
      await topic(node, `order_${client}`, { partitions: 1 }).send(1)
      expect(events).toContain('topicNameEscaped')
      expect(await admin.listTopics()).toContain(`test.order_5f${client}`)
    })
  })
})
