import {
  outbox,
  queue,
  topic,
  transactionalMessage,
  webhook,
} from '../../../src/messaging/index.ts'
import type { BackgroundRow } from '../background-row.ts'

const ignore = () => {}
const secrets = [`whsec_${'a'.repeat(32)}`]

export const rows: Record<string, BackgroundRow> = {
  'idle queue consumer': {
    start: ({ node }) => queue(node, 'orders').consume(ignore, { concurrency: 1 }),
  },
  'busy queue consumer': {
    async start({ node }) {
      const orders = queue(node, 'orders')
      orders.consumeAll(() => new Promise(ignore), { batchMax: 1 })
      await orders.send(1)
    },
  },
  'topic consumer': {
    start: ({ node }) =>
      topic(node, 'news', { partitions: 2 }).group('mail').consume(ignore, { concurrency: 1 }),
  },
  'outbox relay': { only: 'postgres', start: ({ node }) => outbox(node, 'mail') },
  'check-back of transactional messages': {
    only: 'postgres',
    start: ({ node }) => transactionalMessage(node, 'paid', { to: queue(node, 'orders') }),
  },
  'webhook worker': { start: ({ node }) => webhook(node, 'paid', { secrets }) },
}
