/** Delayed messages and dead letters: taken back in time, merged while they wait, given up, and put back. */
import { holdfast, refuse } from 'holdfast'
import { queue } from 'holdfast/messaging'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const reminders = queue(node, 'reminders')
const reindexing = queue(node, 'reindexing')
const passMs = (durationMs) => new Promise((resolve) => setTimeout(resolve, durationMs))

await reminders.send({ order: 7 }, { id: 'order-7', delayMs: 30 * 86_400_000 })
console.log('paid in time:', await reminders.cancel('order-7'))
await reminders.send({ order: 8 }, { id: 'order-8', delayMs: 200 })

// Three changes, one piece of work.
for (const change of [1, 2, 3]) {
  await reindexing.send({ sku: 'soap', change }, { id: 'soap', coalesce: true })
}
console.log('to reindex:', (await reindexing.stats()).waiting)

let mailServer = 'down'
const reminded = new Promise((resolve) => {
  const remind = ({ order }) => (mailServer === 'down' ? refuse('no mail server') : resolve(order))
  reminders.consume(remind, { concurrency: 4 })
})
await node.start()
while ((await reminders.stats()).dead === 0) await passMs(50)
for await (const { id, reason } of reminders.deadLetters()) console.log('given up:', id, reason)

mailServer = 'up'
console.log('put back:', await reminders.redrive('all', { count: 10, everyMs: 1_000 }))
console.log('reminded of', await reminded)
await node.stop()
