/** Kafka's own groups beside Kafka's tools, other producers and an operator. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { setTimeout as passMs } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { kafkaJsAt, patience } from '../../../../tests/drivers/live-brokers.ts'
import {
  consumed,
  givenPartition,
  groupFixture,
  groupTool,
  kafkaClients,
  numbers,
  sendAll,
  sorted,
} from '../groups.ts'

const engineSuite = engineSuiteWith(describe)
const messagesOf = (values: readonly number[], partition?: number) =>
  values.map((value) => ({ value: String(value), partition: partition ?? value % 4 }))

engineSuite('kafka', "Kafka's groups and its tools", () => {
  const fixture = groupFixture()

  /** The rows of `--describe`, by the names of its columns. */
  async function described(groupId: string): Promise<Record<string, string | undefined>[]> {
    const lines = await groupTool(fixture.server.url, '--describe', '--group', groupId)
    const head = lines.find(([first]) => first === 'GROUP') ?? []
    return lines
      .filter(([first]) => first === groupId)
      .map((words) => Object.fromEntries(head.map((name, index) => [name, words[index]])))
  }

  test.each(kafkaClients)(
    '%s: the tool shows members and lag, and its reset is obeyed',
    async (client) => {
      const name = fixture.unique()
      const groupId = `shop.${name}.billing`
      let proceed = (): void => {}
      const stuck = new Promise<void>((resolve) => {
        proceed = resolve
      })
      onTestFinished(() => proceed())
      const services = [fixture.service(client, name), fixture.service(client, name)] as const
      for (const { node, orders } of services) {
        orders
          .group('billing')
          .consume((value) => (value < 8 ? undefined : stuck), { concurrency: 4 })
        await node.start()
      }
      const group = services[0].orders.group('billing')
      const stable = async () => {
        const [found] = (await fixture.admin.describeGroups([groupId])).groups
        return [found?.state, found?.members.length]
      }
      await expect.poll(stable, patience).toEqual(['Stable', 2])
      await fixture.producer.send({ topic: `shop.${name}`, messages: messagesOf(numbers(0, 20)) })
      await expect.poll(() => group.stats(), patience).toMatchObject({ waiting: 12, members: 2 })

      expect((await groupTool(fixture.server.url, '--list')).flat()).toContain(groupId)
      const rows = await described(groupId)
      expect(rows.map((row) => [row['CURRENT-OFFSET'], row.LAG])).toEqual(Array(4).fill(['2', '3']))
      expect(new Set(rows.map((row) => row['CONSUMER-ID'])).size).toBe(2)

      proceed()
      await expect.poll(() => group.stats(), patience).toMatchObject({ waiting: 0 })
      await Promise.all(services.map(({ node }) => node.stop()))
      // The tool refuses a group that has members, so this also shows that both have left.
      const reset = ['--reset-offsets', '--topic', `shop.${name}`, '--shift-by', '-1', '--execute']
      await groupTool(fixture.server.url, '--group', groupId, ...reset)
      const got = await consumed(fixture.service(client, name), 'newest')
      await expect.poll(() => sorted(got), patience).toEqual([16, 17, 18, 19])
    },
  )

  test.each(kafkaClients)('%s: two topics share one group id', async (client) => {
    const groupId = fixture.unique()
    const topics = [fixture.unique(), fixture.unique()]
    for (const topic of topics) await fixture.createTopic(topic)
    const services = topics.map((topic) =>
      fixture.service(client, topic, {
        existing: { [topic]: { topic, groups: { billing: groupId } } },
      }),
    )
    const got = await Promise.all(services.map((service) => consumed(service)))
    for (const topic of topics)
      await fixture.producer.send({ topic, messages: messagesOf(numbers(0, 8)) })
    await expect.poll(() => got.map(sorted), patience).toEqual([numbers(0, 8), numbers(0, 8)])
    const stats = () => services[0]?.orders.group('billing').stats()
    await expect.poll(stats, patience).toMatchObject({ waiting: 0, members: 1 })
  })

  test.each(kafkaClients)(
    '%s: an added partition is read whole, also with start: newest',
    async (client) => {
      const name = fixture.unique()
      const topic = `shop.${name}`
      const [one, two] = [fixture.service(client, name), fixture.service(client, name)]
      await sendAll(one, numbers(0, 8))
      const got = [await consumed(one, 'newest'), await consumed(two, 'newest')]
      await expect
        .poll(() => one.orders.group('billing', { start: 'newest' }).stats(), patience)
        .toMatchObject({ members: 2, waiting: 0 })
      await fixture.admin.createPartitions({ topicPartitions: [{ topic, count: 6 }] })
      await expect.poll(() => fixture.admin.fetchTopicOffsets(topic), patience).toHaveLength(6)
      const producer = kafkaJsAt([fixture.server.url]).producer({
        createPartitioner: givenPartition,
      })
      await producer.connect()
      onTestFinished(() => producer.disconnect())
      await producer.send({
        topic,
        messages: [...messagesOf([100, 101], 4), ...messagesOf([102], 5)],
      })
      await expect.poll(() => sorted(got.flat()), patience).toEqual([100, 101, 102])
    },
  )

  test.each(kafkaClients)('%s: offsets that retention has removed are reported', async (client) => {
    const name = fixture.unique()
    const topic = `shop.${name}`
    await fixture.createTopic(topic)
    const first = fixture.service(client, name)
    const before = await consumed(first)
    await fixture.producer.send({ topic, messages: messagesOf([0, 1], 0) })
    await expect.poll(() => before, patience).toEqual([0, 1])
    await first.node.stop()
    await fixture.producer.send({ topic, messages: messagesOf([2, 3, 4, 5], 0) })
    await fixture.admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: '4' }] })
    const second = fixture.service(client, name)
    const after = await consumed(second, 'newest')
    await expect.poll(() => after, patience).toEqual([4, 5])
    expect(second.events.filter((event) => event === 'entriesMissed')).toHaveLength(1)
  })

  test.each(kafkaClients)(
    '%s: only committed transactions are read, and no lag remains',
    async (client) => {
      const name = fixture.unique()
      const topic = `shop.${name}`
      const got = await consumed(fixture.service(client, name))
      const producer = kafkaJsAt([fixture.server.url]).producer({
        transactionalId: name,
        idempotent: true,
        maxInFlightRequests: 1,
        createPartitioner: givenPartition,
      })
      await producer.connect()
      onTestFinished(() => producer.disconnect())
      for (const [value, end] of (
        ['abort', 'commit', 'abort', 'commit', 'abort'] as const
      ).entries()) {
        const transaction = await producer.transaction()
        await transaction.send({ topic, messages: messagesOf([value], 0) })
        await transaction[end]()
      }
      await expect.poll(() => got, patience).toEqual([1, 3])
      const committed = async () => {
        const [found] = await fixture.admin.fetchOffsets({
          groupId: `${topic}.billing`,
          topics: [topic],
        })
        return found?.partitions.find(({ partition }) => partition === 0)?.offset
      }
      await expect.poll(committed, patience).toBe('10')
      expect(got).toEqual([1, 3])
    },
  )

  test.each(kafkaClients)('%s: every codec is read', async (client) => {
    for (const value of ['gzip', 'snappy', 'lz4', 'zstd']) {
      const name = fixture.unique()
      const topic = `shop.${name}`
      // The broker then compresses as Java's producer does.
      const configEntries = [{ name: 'compression.type', value }]
      await fixture.createTopic(topic, { configEntries })
      const service = fixture.service(client, name)
      await sendAll(service, numbers(0, 40))
      const got = await consumed(service)
      await expect
        .poll(() => sorted(got), { ...patience, timeout: 20_000, message: value })
        .toEqual(numbers(0, 40))
    }
  })

  test.each(kafkaClients)('%s: a stalled handler stops the fetching', async (client) => {
    const name = fixture.unique()
    const topic = `shop.${name}`
    await fixture.createTopic(topic)
    const messages = Array(100).fill({ value: `1${' '.repeat(8_000)}` })
    for (let batch = 0; batch < 100; batch += 1) await fixture.producer.send({ topic, messages })
    const sockets: Socket[] = []
    const opened = (message: unknown) => void sockets.push((message as { socket: Socket }).socket)
    subscribe('net.client.socket', opened)
    onTestFinished(() => void unsubscribe('net.client.socket', opened))
    const receivedMb = () => sockets.reduce((sum, { bytesRead }) => sum + bytesRead, 0) / 1e6
    const { node, orders } = fixture.service(client, name)
    let isStalled = true
    let calls = 0
    async function handle(): Promise<void> {
      calls += 1
      while (isStalled) await passMs(20)
    }
    orders.group('billing').consume(handle, { concurrency: 4 })
    await node.start()
    await expect.poll(() => calls, patience).toBe(1)
    await passMs(3_000)
    const stalledMb = receivedMb()
    isStalled = false
    await expect.poll(() => calls, patience).toBe(10_000)
    expect(stalledMb).toBeLessThan(20)
    expect(receivedMb()).toBeGreaterThan(80)
  })
})
