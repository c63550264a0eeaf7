/** Ordered messages: a retry lets later messages overtake, unless they share a key. */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { queue } from 'holdfast/messaging'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise, observe: [] })
const changes = queue(node, 'order-changes')
let handled = []

function apply(status, { attempt, key }) {
  // Without a key, the fault lasts until the others have overtaken, so that every run shows the same.
  const isDatabaseBusy = key === undefined ? handled.length < 2 : attempt === 1
  if (status === 'created' && isDatabaseBusy) throw new Error('the database is busy')
  handled.push(status)
}
changes.consume(apply, { concurrency: 1, attemptsMax: 100, backoff: { baseMs: 50, capMs: 200 } })
await node.start()

async function send(options) {
  handled = []
  for (const status of ['created', 'paid', 'shipped']) await changes.send(status, options)
  while (handled.length < 3) await sleep(20)
  return handled.join(', ')
}
console.log('Sent: created, paid, shipped. The handler fails on "created", which is retried.')
console.log('Handled without a key:', await send({}))
console.log('Handled with the order id as key:', await send({ key: 'order-7' }))
console.log(
  '\nNotice: one message of a key is in flight at a time, so a failing one holds up its key, and only that key.',
)
await node.stop()
