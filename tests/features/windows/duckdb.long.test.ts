/** More seeded streams against DuckDB, and the same on a real Kafka whose topic gains partitions. */
import { Partitioners } from 'kafkajs'
import { describe, expect, onTestFinished, test } from 'vitest'
import { topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith, kafkaServer } from '../../../src/api/testing/engines.ts'
import { until } from '../../../src/testing/engines/until.ts'
import { brokerNodes, kafkaDrivers, kafkaJsAt } from '../../drivers/live-brokers.ts'
import {
  auctions,
  type Bid,
  duckdbAnswer,
  holdfastAnswer,
  randomSteps,
  windows,
} from './streams.ts'
import { expectDuckdbAnswer } from './virtual-stream.ts'

const nodeOn = brokerNodes('shop')

test.each(windows)(
  "SW-1, SW-2, SW-4: $window gives DuckDB's answer on many seeds",
  async (window) => {
    for (let seed = 2; seed <= 12; seed++) await expectDuckdbAnswer(seed, 60, window)
  },
)

engineSuiteWith(describe, { controlled: true })('kafka', 'windows on Kafka', () => {
  test("SW-1, SW-4: lagging and added partitions give DuckDB's answer, with restarts", async () => {
    const server = await kafkaServer()
    const kafka = kafkaJsAt([server.url])
    const admin = kafka.admin()
    const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
    onTestFinished(async () => {
      await Promise.all([admin.disconnect(), producer.disconnect()])
      await server.stop()
    })
    await admin.createTopics({
      topics: [{ topic: 'bids', numPartitions: 2 }],
      waitForLeaders: false,
    })
    await until('the topic exists', 60_000, () => admin.fetchTopicOffsets('bids'))

    async function start() {
      const logs = kafkaDrivers.platformatic([server.url], undefined, {
        existing: { bids: 'bids' },
      })
      const node = nodeOn({ logs })
      const from = topic<Bid>(node, 'bids')
      for (const window of windows) auctions(node, window.window, from, window, 3_600_000)
      await node.start()
      return node
    }
    let node = await start()
    const steps = randomSteps(1, 60)
    let [partitions, accepted] = [2, 0]
    for (const step of steps) {
      if (step.isRestart) await node.stop()
      if (step.partitions > partitions) {
        partitions = step.partitions
        await admin.createPartitions({ topicPartitions: [{ topic: 'bids', count: partitions }] })
        const hasGrown = async () => (await admin.fetchTopicOffsets('bids')).length === partitions
        await until('the topic has grown', 60_000, hasGrown)
        await producer.disconnect()
      }
      if (step.isRestart) node = await start()
      // The totals show that a step has been read only if its last event counts.
      const bids = [...step.bids, { ...(step.bids[0] as Bid), id: `mark-${accepted}`, price: 1 }]
      Object.assign(step, { bids })
      const { partition } = step
      const messages = bids.map((bid) => ({ partition, value: JSON.stringify(bid) }))
      await producer.connect()
      await producer.send({ topic: 'bids', messages })
      accepted += bids.filter(({ price }) => price > 0).length
      await until('the step is read', 60_000, async () => {
        const sections = await node.publications.read()
        return windows.every(({ window }) => {
          const { counted, late } = sections[`aggregations/${window}`]
          return counted + late === accepted
        })
      })
    }
    for (const window of windows) {
      const expected = await duckdbAnswer(steps, window, steps.length)
      await expect
        .poll(() => holdfastAnswer(node, window.window), { timeout: 30_000 })
        .toEqual(expected)
    }
    await node.stop()
  })
})
