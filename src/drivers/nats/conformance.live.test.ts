/** Every queue case and log case on a real NATS, with what it lacks added over records in SQLite. */
import { brokerNodes, natsConnection } from '../../../tests/drivers/live-brokers.ts'
import { conformsLive } from '../../../tests/drivers/live-conformance.ts'
import { openComposedQueues } from '../../messaging/composed/open.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { logStoreCases } from '../../testing/conformance/logs/logs.conformance.ts'
import { queueStoreCases } from '../../testing/conformance/queues/queue-store.conformance.ts'
import { nats } from './driver.ts'

const nodeOn = brokerNodes()

const stores = <Store>(title: string, storeOf: (node: HoldfastNode) => Promise<Store>) => ({
  engine: 'nats' as const,
  title,
  clients: { '@nats-io/transport-node': (url: string) => ({ client: url, async end() {} }) },
  async open(url: string) {
    const driver = nats(await natsConnection(url))
    return { store: await storeOf(nodeOn({ queues: driver, logs: driver })), close() {} }
  },
})

conformsLive(stores('queues in NATS', openComposedQueues), queueStoreCases)
conformsLive(
  stores('logs in NATS', (node) => node.port('logs')),
  logStoreCases,
)
