/** Every log case on a real Kafka, over both clients, with the groups in SQLite. */
import { afterAll, beforeAll, describe, test } from 'vitest'
import {
  type Cutter,
  cutter,
  engineSuiteWith,
  type KafkaServer,
  kafkaServer,
} from '../../../src/api/testing/engines.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { logStoreCases } from '../../../src/testing/conformance/logs/logs.conformance.ts'
import { brokerNodes, kafkaDrivers } from '../../../tests/drivers/live-brokers.ts'

engineSuiteWith(describe)('kafka', 'logs in Kafka', () => {
  const nodeOn = brokerNodes()
  let server: KafkaServer
  let network: Cutter
  let names = 0
  beforeAll(async () => {
    network = await cutter('kafka://127.0.0.1:1')
    server = await kafkaServer({ proxyPort: network.port })
    network.moveTo(server.secondUrl)
  })
  afterAll(() => Promise.all([network.close(), server.stop()]))

  async function restart(): Promise<void> {
    await server.kill()
    await server.restart()
  }

  describe.each(Object.entries(kafkaDrivers))('over %s', (_, driverAt) => {
    for (const one of logStoreCases) {
      test(formatTitle(one), async ({ skip }) => {
        const node = nodeOn({ logs: driverAt([network.url]) })
        const { runtime } = node
        const store = await node.port('logs')
        const reason = one.skip?.(store)
        if (reason !== undefined) skip(reason)
        await one.run({
          store,
          runtime,
          ...(server.controlled && { network, restart }),
          another: () => nodeOn({ logs: driverAt([server.url]) }).port('logs'),
          passMs: (durationMs) => sleep(runtime.timers, durationMs),
          unique: (label) => `${label}-${names++}`,
        })
      })
    }
  })
})
