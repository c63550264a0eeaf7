/** Outbox (local message table) and inbox: a message leaves only if its transaction commits, and takes effect once. */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { inbox, outbox, queue } from 'holdfast/messaging'
import { closeDatabase, database, sql, sqlIn, transaction } from './database.mjs'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise, database, observe: [] })
const orders = queue(node, 'orders')
const events = outbox(node, 'events')
const billed = inbox(node, 'billing')
await sql('CREATE TABLE IF NOT EXISTS invoice (item varchar(40))')
let isGuarded = false
let handled = 0

// Every first attempt fails after its commit, as a crash before the acknowledgement would.
async function bill({ item }, { id, attempt }) {
  await transaction(async (tx) => {
    if (isGuarded && !(await billed.first(tx, id))) return
    await sqlIn(tx, 'INSERT INTO invoice VALUES (?)', item)
  })
  if (attempt === 1) throw new Error('crashed before the acknowledgement')
  handled += 1
}
orders.consume(bill, { concurrency: 1, backoff: { baseMs: 10, capMs: 10 } })
await node.start()

async function order(item) {
  await transaction(async (tx) => {
    await (isGuarded ? events.send(tx, orders, { item }) : orders.send({ item }))
    if (item === 'unicorn') throw new Error('sold out')
  }).then(
    () => console.log(`  The order for ${item} commits.`),
    () => console.log(`  The order for ${item} rolls back.`),
  )
}
async function placeOrders(title, messages) {
  console.log(title)
  await sql('DELETE FROM invoice')
  await order('unicorn')
  await order('soap')
  while (handled < messages) await sleep(20)
  const invoices = await sql('SELECT item FROM invoice ORDER BY item')
  console.log('  Invoices:', invoices.map(({ item }) => item).join(', '))
}
await placeOrders('Sending straight to the queue, to a consumer that gets each message twice:', 2)
isGuarded = true
await placeOrders('With an outbox and an inbox:', 3)
console.log(
  '\nNotice: the outbox removed the invoice without an order, and the inbox removed the duplicate.',
)
await node.stop()
await closeDatabase()
