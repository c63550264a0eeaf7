import { queue } from '../../../src/api/messaging.ts'
import type { BackgroundRow } from '../background-row.ts'

const ignore = () => {}

export const rows: Record<string, BackgroundRow> = {
  'busy queue consumer': {
    async start({ node }) {
      const orders = queue(node, 'orders')
      orders.consumeAll(() => new Promise(ignore), { batchMax: 1 })
      await orders.send(1)
    },
  },
}
