/** Sharding: a shard key routes each order to one of three databases. */
import { holdfast } from 'holdfast'
import { byHash, shards } from 'holdfast/data'
import { a, b, c, closeDatabases, insertOrder, ordersIn, otherwise } from './order-databases.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const databases = { a, b, c }
const { shard } = shards(node, 'orders', {
  databases,
  placement: byHash({ buckets: 1_024 }), // keys map to buckets, and buckets to databases
  tables: { orders: 'user_id' },
})

console.log('Ten users place three orders each. The shard key is user_id.')
for (let id = 0; id < 30; id++) {
  const order = { id, userId: id % 10, cents: 499 }
  await shard(order.userId).transaction((tx) => insertOrder(tx, order))
}
for (const [name, database] of Object.entries(databases)) {
  const orders = await ordersIn(database)
  const users = [...new Set(orders.map((order) => order.user_id))].sort()
  console.log(`Database ${name} has ${orders.length} orders, of the users ${users.join(', ')}.`)
}
console.log(
  "\nNotice: all orders of a user are in one database, so a user's transaction stays local.",
)
await node.stop()
await closeDatabases()
