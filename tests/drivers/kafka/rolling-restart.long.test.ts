/** Three brokers restart one after the other, while every mode of the driver sends and consumes. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Admin } from 'kafkajs'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { topic } from '../../../src/api/messaging.ts'
import {
  engineSuiteWith,
  type KafkaServer,
  kafkaCluster,
} from '../../../src/api/testing/engines.ts'
import type { KafkaOptions } from '../../../src/drivers/kafka/options.ts'
import { until } from '../../../src/testing/engines/until.ts'
import {
  brokerNodes,
  kafkaDrivers,
  kafkaJsAt,
  patience,
} from '../../../tests/drivers/live-brokers.ts'

/** Each runs over both clients, all at the same time. */
const modes: Readonly<Record<string, KafkaOptions>> = {
  records: { groups: 'records' },
  kafka: { groups: 'kafka' },
}
const lanes = 8
const nodeOn = brokerNodes('test')

engineSuiteWith(describe, { controlled: true })('kafka', 'a cluster of Kafka', () => {
  let servers: readonly KafkaServer[]
  let admin: Admin
  const urls = () => servers.map(({ url }) => url)
  beforeAll(async () => {
    servers = await kafkaCluster({ settings: { 'broker.session.timeout.ms': 9_000 } })
    admin = kafkaJsAt(urls()).admin()
    await admin.connect()
  }, 300_000)
  afterAll(async () => {
    await admin.disconnect()
    await Promise.all(servers.map((server) => server.stop()))
  })

  const inSync = () =>
    until('all replicas are in sync', 120_000, async () => {
      const { topics } = await admin.fetchTopicMetadata()
      return topics.every(({ partitions }) => partitions.every(({ isr }) => isr.length === 3))
    })

  /** Each lane sends 0, 1, 2, … under its own key, and never repeats a send. */
  async function load(name: string, logs: ReturnType<(typeof kafkaDrivers)[string]>) {
    const node = nodeOn({ logs })
    const events = topic<[number, number]>(node, name, { partitions: 6 })
    const handled = Array.from({ length: lanes }, () => new Set<number>())
    events
      .group('ledger')
      .consume(([lane, number]) => void handled[lane]?.add(number), { concurrency: 6 })
    await node.start()
    const errors: unknown[] = []
    const sent = handled.map(() => 0)
    let isOver = false
    const running = sent.map(async (_, lane) => {
      for (let number = 0; !isOver; sent[lane] = ++number) {
        await events
          .send([lane, number], { key: `lane-${lane}` })
          .catch((error) => errors.push(error))
        await sleep(40)
      }
    })
    const total = () => sent.reduce((sum, count) => sum + count)
    async function finish(): Promise<void> {
      isOver = true
      await Promise.all(running)
      expect(errors, name).toEqual([])
      await expect.poll(() => handled.map(({ size }) => size), patience).toEqual(sent)
      expect(
        handled.map((one) => [...one]),
        name,
      ).toEqual(sent.map((count) => [...Array(count).keys()]))
      const ends = await admin.fetchTopicOffsets(`test.${name}`)
      expect(
        ends.reduce((sum, { high }) => sum + Number(high), 0),
        `records of ${name}`,
      ).toBe(total())
    }
    return { total, finish }
  }

  test('a rolling restart loses nothing, stores nothing twice, keeps the order and gives senders no error', async () => {
    const loads: Awaited<ReturnType<typeof load>>[] = []
    for (const [mode, options] of Object.entries(modes)) {
      for (const [client, driverAt] of Object.entries(kafkaDrivers))
        loads.push(await load(`${mode}-${client}`, driverAt(urls(), undefined, options)))
    }
    async function progress(): Promise<void> {
      const before = loads.map(({ total }) => total())
      await until('all have sent more', 90_000, () =>
        loads.every(({ total }, index) => total() > (before[index] ?? 0) + 100),
      )
    }
    await progress()
    for (const server of servers) {
      await server.restart()
      await inSync()
      await progress()
    }
    await Promise.all(loads.map(({ finish }) => finish()))
  }, 900_000)

  test.each(Object.entries(kafkaDrivers))(
    'over %s, too few replicas give not-applied and a warning',
    async (client, driverAt) => {
      const name = `strict-${client}`
      const configEntries = [{ name: 'min.insync.replicas', value: '3' }]
      const replicaAssignment = [{ partition: 0, replicas: [0, 1, 2] }]
      await admin.createTopics({
        topics: [{ topic: `test.${name}`, replicaAssignment, configEntries }],
        waitForLeaders: false,
      })
      const events: string[] = []
      const texts = topic(
        nodeOn({ logs: driverAt(urls(), undefined, { retryForMs: 2_000 }) }, events),
        name,
      )
      await until('the topic takes a message', 30_000, () => texts.send('first'))
      await servers[2]?.kill()
      await until('the replica has left', 60_000, async () => {
        const { topics } = await admin.fetchTopicMetadata({ topics: [`test.${name}`] })
        return topics[0]?.partitions[0]?.isr.length === 2
      })
      // The metadata can show that before the leader acts on it. A message that the leader appends meanwhile has an unknown outcome.
      const probe = kafkaJsAt(urls()).producer({ retry: { retries: 0 } })
      await until('the leader refuses to append', 60_000, async () => {
        await probe.connect()
        return probe.send({ topic: `test.${name}`, messages: [{ value: 'probe' }] }).then(
          () => false,
          ({ message }) => message.startsWith('Messages are rejected'),
        )
      }).finally(() => probe.disconnect())
      await expect(texts.send('second')).rejects.toMatchObject({
        outcome: 'not-applied',
        message: expect.stringMatching(/fewer in-sync replicas.*test\.strict/),
      })
      expect(events).toContain('backgroundFailed')
      await servers[2]?.restart()
      await inSync()
      await until('it takes messages again', 30_000, () => texts.send('third'))
      expect(events).toContain('backgroundRecovered')
    },
  )
})
