import { queue, topic } from '../../../src/messaging/index.ts'
import type { BackgroundRow } from '../background-row.ts'

const ignore = () => {}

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
}
