/** An order as a workflow that requests can change, with a child workflow, cleanup and a timeout. Needs zod. */
/**
 * Plays four orders of `order.mjs`: one is changed, paid and shipped, one withdrawn, one cancelled after its payment, and one
 * abandoned. Run `node examples/order/main.mjs`; it needs no server.
 *
 * What to notice: `ask` gives the run's reply or throws its refusal, and a repeat with the same `id` changes nothing.
 */
import { holdfast } from 'holdfast'
import { otherwise } from '../engine.mjs'
import { defineOrders } from './order.mjs'

const prices = new Map(Object.entries({ kettle: 4_200, mug: 900, tea: 600, piano: 500_000 }))
const charges = new Map()
const shop = {
  priceOf: (sku) => prices.get(sku),
  charge(card, cents, key) {
    if (!charges.has(key)) console.log(`charged ${cents} to ${card}`)
    charges.set(key, cents)
  },
  refund(key) {
    if (charges.has(key)) console.log(`refunded ${charges.get(key)}`)
    charges.delete(key)
  },
  pack: () => {},
  send: (skus, address) => `${skus.join(' and ')} sent to ${address}`,
  mail: (customer, text) => console.log(`mail to ${customer}: ${text}`),
}

const node = holdfast({ namespace: 'examples', otherwise })
const orders = defineOrders(node, shop)
await node.start()

async function begin(workflow, customer) {
  console.log(`-- ${customer}`)
  return (await workflow.begin({ customer }, { tags: { customer } })).id
}

async function change(id, name, sku, options) {
  const answer = await orders.ask(id, name, sku, options).then(
    (cents) => `total ${cents}`,
    (error) => `${error.outcome}, ${error.code === 'refused' ? error.message : error.code}`,
  )
  console.log(`${name} ${sku}: ${answer}`)
}

async function printEnd(workflow, id) {
  const { status, result, error } = await workflow.wait(id)
  console.log(`${status}: ${result ?? error?.code ?? 'by the shop'}`)
}

const ada = await begin(orders, 'ada')
await change(ada, 'add', 'kettle', { id: 'click-1' })
await change(ada, 'add', 'mug')
await change(ada, 'add', 'kettle', { id: 'click-1' }) // a retry gets the first reply
await change(ada, 'add', 'kettle', { id: 'click-2' }) // a new request is refused
await change(ada, 'add', 'piano')
await change(ada, 'add', 7)
await change(ada, 'remove', 'mug')
await change(ada, 'add', 'tea')
await orders.signal(ada, 'paid', 'visa')
await change(ada, 'remove', 'tea')
await orders.signal(ada, 'address', '1 Harbour Road')
await printEnd(orders, ada)

const bob = await begin(orders, 'bob')
await change(bob, 'add', 'mug')
await orders.signal(bob, 'withdrawn')
await printEnd(orders, bob)
await change(bob, 'add', 'tea')

const cleo = await begin(orders, 'cleo')
await change(cleo, 'add', 'tea')
await orders.signal(cleo, 'paid', 'amex')
await change(cleo, 'add', 'mug')
await orders.cancel(cleo)
await printEnd(orders, cleo)

console.log('-- shipped orders')
for await (const { tags } of orders.list({ tags: { stage: 'shipped' } })) console.log(tags.customer)
await node.stop()

// The same workflow with 200 ms in place of 30 days.
const impatientNode = holdfast({ namespace: 'impatient', otherwise })
const impatient = defineOrders(impatientNode, shop, { timeoutMs: 200 })
await impatientNode.start()
await printEnd(impatient, await begin(impatient, 'dan'))
await impatientNode.stop()
