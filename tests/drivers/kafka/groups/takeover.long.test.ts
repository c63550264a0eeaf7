/** Holdfast takes over the consumer group of a service that uses another client. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { type PartitionAssigner, PartitionAssigners } from 'kafkajs'
import { describe, expect, onTestFinished, test } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { kafkaJsAt, patience } from '../../../../tests/drivers/live-brokers.ts'
import { consumed, groupFixture, kafkaClients, kafkaProgram, numbers, sorted } from '../groups.ts'

const messagesOf = (values: readonly number[]) =>
  values.map((value) => ({ value: String(value), partition: value % 4 }))

engineSuiteWith(describe)('kafka', 'the group of another service', () => {
  const fixture = groupFixture()

  interface Foreign {
    readonly got: number[]
    stop(): Promise<unknown>
  }
  const foreignConsumers: Record<
    'KafkaJS' | 'Java',
    (topic: string, groupId: string, ...args: string[]) => Promise<Foreign>
  > = {
    async KafkaJS(topic, groupId) {
      const got: number[] = []
      const options = { groupId, heartbeatInterval: 200, maxWaitTimeInMs: 100 }
      const consumer = kafkaJsAt([fixture.server.url]).consumer(options)
      onTestFinished(() => consumer.disconnect())
      await consumer.subscribe({ topic, fromBeginning: true })
      await consumer.run({
        eachMessage: async ({ message }) => void got.push(Number(message.value)),
      })
      return { got, stop: () => consumer.disconnect() }
    },
    async Java(topic, groupId, ...more) {
      const got: number[] = []
      const args = ['--topic', topic, '--group', groupId, '--from-beginning', ...more]
      const program = kafkaProgram('consumer.ConsoleConsumer', fixture.server.url, args)
      const child = spawn('java', program, { stdio: ['ignore', 'pipe', 'ignore'] })
      const exited = once(child, 'close')
      onTestFinished(() => void child.kill('SIGKILL'))
      createInterface({ input: child.stdout }).on('line', (line) => {
        if (/^\d+$/.test(line)) got.push(Number(line))
      })
      return { got, stop: async () => child.kill('SIGTERM') && exited }
    },
  }

  describe.each(Object.entries(foreignConsumers))('a service in %s', (_, startForeign) => {
    test.each(kafkaClients)(
      'is replaced by %s in a rolling deploy, at its offsets',
      async (client) => {
        const topic = `legacy_${fixture.unique()}`
        const groupId = `${topic} service`
        await fixture.createTopic(topic)
        const send = (from: number, to: number) =>
          fixture.producer.send({ topic, messages: messagesOf(numbers(from, to)) })
        await send(0, 8)
        const old = await startForeign(topic, groupId)
        await expect.poll(() => old.got.length, patience).toBe(8)

        const existing = { orders: { topic, groups: { billing: groupId } } }
        const service = fixture.service(client, 'orders', { existing })
        const got: number[] = []
        const group = service.orders.group('billing')
        group.consume((value) => void got.push(value), { concurrency: 4 })
        await service.node.start()
        const assigned = async () => {
          const [found] = (await fixture.admin.describeGroups([groupId])).groups
          return found?.state === 'Stable' ? found.members.length : 0
        }
        await expect.poll(assigned, patience).toBe(2)
        await send(8, 16)
        await expect.poll(() => [old.got.length, got.length], patience).toEqual([12, 4])
        await old.stop()
        await send(16, 24)
        await expect.poll(() => got.length, patience).toBe(12)

        // Now ours is the leader, and assigns partitions to the other client.
        await expect.poll(() => group.stats(), patience).toMatchObject({ waiting: 0, members: 1 })
        const back = await startForeign(topic, groupId)
        await expect.poll(assigned, patience).toBe(2)
        await send(24, 32)
        await expect.poll(() => [back.got.length, got.length], patience).toEqual([4, 16])
        expect(sorted([...old.got, ...got, ...back.got])).toEqual(numbers(0, 32))
        await back.stop()
      },
    )
  })

  async function legacyTopic() {
    const topic = fixture.unique()
    await fixture.createTopic(topic)
    await fixture.producer.send({ topic, messages: messagesOf(numbers(0, 8)) })
    return { topic, existing: { [topic]: { topic, groups: { billing: topic } } } }
  }

  test.each(kafkaClients)(
    '%s goes on after a service with the consumer protocol of Kafka 4',
    async (client) => {
      const { topic, existing } = await legacyTopic()
      const old = await foreignConsumers.Java(
        topic,
        topic,
        '--command-property',
        'group.protocol=consumer',
      )
      await expect.poll(() => old.got.length, patience).toBe(8)
      await old.stop()
      await fixture.producer.send({ topic, messages: messagesOf(numbers(8, 12)) })
      const service = fixture.service(client, topic, { existing })
      expect(await service.orders.group('billing').stats()).toMatchObject({ waiting: 4 })
      const got = await consumed(service)
      await expect.poll(() => sorted(got), patience).toEqual(numbers(8, 12))
    },
  )

  test.each(kafkaClients)(
    '%s stays out while a leader in KafkaJS gives it partitions of another topic',
    async (client) => {
      const { topic, existing } = await legacyTopic()
      const other = fixture.unique()
      await fixture.createTopic(other)
      const options = { groupId: topic, heartbeatInterval: 200, maxWaitTimeInMs: 100 }
      const old = kafkaJsAt([fixture.server.url]).consumer(options)
      onTestFinished(() => old.disconnect())
      const oldGot: number[] = []
      await old.subscribe({ topics: [topic, other], fromBeginning: true })
      await old.run({ eachMessage: async ({ message }) => void oldGot.push(Number(message.value)) })
      await expect.poll(() => oldGot.length, patience).toBe(8)

      const service = fixture.service(client, topic, { existing })
      const got = await consumed(service)
      await expect.poll(() => service.events.join(), patience).toContain(`of "${other}"`)
      await fixture.producer.send({ topic, messages: messagesOf(numbers(8, 12)) })
      await fixture.producer.send({ topic: other, messages: messagesOf(numbers(12, 16)) })
      await expect.poll(() => [...new Set(sorted(oldGot))], patience).toEqual(numbers(0, 16))
      const stats = () => service.orders.group('billing').stats()
      await expect.poll(stats, patience).toMatchObject({ waiting: 0, members: 1 })

      await old.disconnect()
      await fixture.producer.send({ topic, messages: messagesOf(numbers(16, 20)) })
      await expect.poll(() => sorted(got), patience).toEqual(numbers(16, 20))
      expect(service.events).not.toContain('groupHasNoOffsets')
    },
  )

  test.each([
    ['a wrong id', (topic: string) => ({ billing: `${topic}-server` }), 1],
    ['a wrong name', (topic: string) => ({ biling: topic }), 1],
    ['no takeover', () => undefined, 0],
  ])('a group without offsets is reported as needed, for %s', async (_, groupsOf, warnings) => {
    const { topic } = await legacyTopic()
    const groups = groupsOf(topic)
    const existing = { [topic]: { topic, ...(groups && { groups }) } }
    const service = fixture.service('platformatic', topic, { existing })
    const got = await consumed(service)
    await expect.poll(() => got.length, patience).toBe(8)
    expect(service.events.filter((one) => one === 'groupHasNoOffsets')).toHaveLength(warnings)
  })

  test.each(kafkaClients)(
    '%s warns and waits while a member offers no common assignor',
    async (client) => {
      const { topic, existing } = await legacyTopic()
      const sticky: PartitionAssigner = (given) => ({
        ...PartitionAssigners.roundRobin(given),
        name: 'sticky',
      })
      const options = { groupId: topic, partitionAssigners: [sticky], maxWaitTimeInMs: 100 }
      const old = kafkaJsAt([fixture.server.url]).consumer(options)
      onTestFinished(() => old.disconnect())
      await old.subscribe({ topic, fromBeginning: true })
      await old.run({ async eachMessage() {} })
      const service = fixture.service(client, topic, { existing })
      const got = await consumed(service)
      await expect.poll(() => service.events.join(), patience).toContain('round-robin assignor')
      await expect
        .poll(() => service.orders.group('billing').stats(), patience)
        .toMatchObject({ waiting: 0 })
      await old.disconnect()
      await fixture.producer.send({ topic, messages: messagesOf(numbers(8, 12)) })
      await expect.poll(() => sorted(got), patience).toEqual(numbers(8, 12))
    },
  )
})
