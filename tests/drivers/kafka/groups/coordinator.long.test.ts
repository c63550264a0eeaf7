/** Three brokers, of which the groups' coordinator crashes or freezes while members of both clients share a group. */
import { setTimeout as passMs } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { topic } from '../../../../src/api/messaging.ts'
import { engineSuiteWith, kafkaCluster } from '../../../../src/api/testing/engines.ts'
import { until } from '../../../../src/testing/engines/until.ts'
import { brokerNodes, kafkaJsAt } from '../../../../tests/drivers/live-brokers.ts'
import { kafkaClients, kafkaGroupDrivers, numbers } from '../groups.ts'

const nodeOn = brokerNodes('shop')
const patience = { timeout: 120_000, interval: 100 }
const keys = 12

engineSuiteWith(describe, { controlled: true })(
  'kafka',
  "the coordinator of Kafka's groups",
  () => {
    test('KO-1: crashes, then freezes, and the members go on in order and never overlap', async () => {
      const servers = await kafkaCluster({ settings: { 'broker.session.timeout.ms': 9_000 } })
      onTestFinished(async () => void (await Promise.all(servers.map((server) => server.stop()))))
      const urls = servers.map(({ url }) => url)
      const admin = kafkaJsAt(urls).admin()
      onTestFinished(() => admin.disconnect())
      const busy = new Set<number>()
      const overlaps: number[] = []
      const got = new Set<number>()
      async function handle(value: number): Promise<void> {
        if (busy.has(value % keys)) overlaps.push(value)
        busy.add(value % keys)
        await passMs(50)
        got.add(value)
        busy.delete(value % keys)
      }
      const topics = []
      for (const client of kafkaClients) {
        const node = nodeOn({ logs: kafkaGroupDrivers[client](urls) })
        const orders = topic<number>(node, 'orders', { partitions: 6 })
        orders.group('billing').consume(handle, { concurrency: 6 })
        await node.start()
        topics.push(orders)
      }
      const [orders] = topics as [(typeof topics)[number]]
      let sent = 0
      async function send(): Promise<void> {
        const next = numbers(sent, sent + 120)
        sent += next.length
        await orders.sendAll(next.map((payload) => ({ payload, key: `key-${payload % keys}` })))
      }
      async function caughtUp(): Promise<void> {
        await expect.poll(() => got.size, patience).toBe(sent)
        await expect
          .poll(() => orders.group('billing').stats(), patience)
          .toMatchObject({ waiting: 0, members: 2 })
      }
      /** The test kit's cluster keeps all groups in one partition. */
      const coordinator = () =>
        until('all replicas are in sync', 120_000, async () => {
          const all = (await admin.fetchTopicMetadata()).topics
          const isWhole = all.every(({ partitions }) =>
            partitions.every(({ isr }) => isr.length === 3),
          )
          const offsets = all.find(({ name }) => name === '__consumer_offsets')
          return isWhole && servers[offsets?.partitions[0]?.leader ?? -1]
        })

      await send()
      await caughtUp()
      const crashing = await coordinator()
      await send()
      await crashing.kill()
      await caughtUp()
      await crashing.restart()

      const freezing = await coordinator()
      await send()
      await freezing.pause()
      try {
        await caughtUp()
      } finally {
        freezing.resume()
      }
      await send()
      await caughtUp()
      expect(overlaps).toEqual([])
      const byKey = (one: number, other: number) => (one % keys) - (other % keys)
      expect([...got].sort(byKey)).toEqual(numbers(0, sent).sort(byKey))
    }, 900_000)
  },
)
