/** Transactional message: stored unseen before your transaction, and sent if and only if that commits. */
import { holdfast } from 'holdfast'
import { queue, transactionalMessage } from 'holdfast/messaging'
import { closeDatabase, database, sql, sqlIn, transaction } from './database.mjs'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise, database })
const orders = queue(node, 'orders')
const paid = transactionalMessage(node, 'order-paid', { to: orders })
await sql('CREATE TABLE IF NOT EXISTS payment (item varchar(40))')

const told = new Promise((resolve) => {
  orders.consume(({ item }) => resolve(item), { concurrency: 1 })
})
await node.start()

async function pay(item, inStock) {
  const work = (message) =>
    transaction(async (tx) => {
      await sqlIn(tx, 'INSERT INTO payment VALUES (?)', item)
      await message.commit(tx) // a process that dies after this commit is asked for by others
      if (!inStock) throw new Error('sold out')
    })
  await paid.send({ item }, work, { id: `order-${item}` })
}
await pay('unicorn', false).catch(({ message }) => console.log(message))
await pay('soap', true)

console.log('paid and told:', await told)
for (const { item } of await sql('SELECT item FROM payment')) {
  console.log('in the books:', item)
}
await node.stop()
await closeDatabase()
