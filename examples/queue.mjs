/** Queue: acknowledgement, retry, deduplication by id, and a dead letter for a message that cannot succeed. */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast, refuse } from 'holdfast'
import { queue } from 'holdfast/messaging'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise, observe: [] })
const orders = queue(node, 'orders')
const attempts = { soap: [], glass: [], unicorn: [] }

function pack({ sku }, { attempt }) {
  if (sku === 'unicorn') {
    attempts[sku].push('refused')
    return refuse('no such product') // a dead letter at once, without retries
  }
  if (sku === 'glass' && attempt < 3) {
    attempts[sku].push('failed')
    throw new Error('the packing machine is jammed') // retried with backoff
  }
  attempts[sku].push('acknowledged') // by returning
}
orders.consume(pack, { concurrency: 4, backoff: { baseMs: 50, capMs: 1_000 } })
await node.start()

console.log('Sending soap twice with one id, glass that fails twice, and a unicorn.')
await orders.send({ sku: 'soap' }, { id: 'order-1' })
await orders.send({ sku: 'soap' }, { id: 'order-1' })
await orders.send({ sku: 'glass' })
await orders.send({ sku: 'unicorn' })
while (attempts.glass.length < 3 || (await orders.stats()).dead === 0) await sleep(50)

for (const [sku, ends] of Object.entries(attempts))
  console.log(`Attempts at ${sku}: ${ends.join(', ')}`)
for await (const { payload, reason } of orders.deadLetters()) {
  console.log(`Dead letter: ${payload.sku}, because: ${reason}`)
}
console.log('\nNotice: every message ends as acknowledged or as a dead letter. None is dropped.')
await node.stop()
