/** Queue: each message goes to one consumer, again if that one fails, and becomes a dead letter if it is refused. */
import { holdfast, refuse } from 'holdfast'
import { queue } from 'holdfast/messaging'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const orders = queue(node, 'orders')
const packed = []

function pack({ sku }, { attempt }) {
  if (sku === 'unicorn') return refuse('no such thing')
  if (sku === 'glass' && attempt === 1) throw new Error('broken')
  console.log('packed', sku, 'at attempt', attempt)
  packed.push(sku)
}
orders.consume(pack, { concurrency: 4 })
await node.start()

await orders.send({ sku: 'soap' }, { id: 'order-1' })
await orders.send({ sku: 'soap' }, { id: 'order-1' }) // the same id: stored once
await orders.send({ sku: 'unicorn' })
await orders.send({ sku: 'glass' }, { delayMs: 200 })
while (packed.length < 2 || (await orders.stats()).dead === 0) {
  await new Promise((resolve) => setTimeout(resolve, 50))
}

for await (const { reason, attempts } of orders.deadLetters()) {
  console.log('given up after', attempts, 'attempt:', reason)
}
await node.stop()
