/** Resharding online: a third database takes its share of the orders while new ones come in. */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { byHash, shards } from 'holdfast/data'
import { a, b, c, closeDatabases, insertOrder, ordersIn, otherwise } from './order-databases.mjs'

const layout = { placement: byHash({ buckets: 64 }), tables: { orders: 'user_id' } }
let placed = 0
function placeOrder({ shard }) {
  const order = { id: placed++, userId: placed % 50, cents: 499 }
  return shard(order.userId).transaction((tx) => insertOrder(tx, order))
}

const before = holdfast({ namespace: 'examples', otherwise })
const onTwo = shards(before, 'orders', { ...layout, databases: { a, b } })
while (placed < 50) await placeOrder(onTwo)

// The next release knows `c`, which stays empty until the resharding.
const node = holdfast({ namespace: 'examples', otherwise })
const orders = shards(node, 'orders', { ...layout, databases: { a, b, c } })
await node.start()
await before.stop()

const ending = orders.resharding.run({ databases: ['a', 'b', 'c'] }, { id: 'add-c' })
while (!(await Promise.race([ending, sleep(5)]))) await placeOrder(orders)
const view = await orders.resharding.find('add-c')
console.log(`${view?.end?.status}: ${view?.steps[0]?.status}`)

const ids = (await Promise.all([a, b, c].map(ordersIn))).flat().map(({ id }) => id)
console.log('every order is there once:', ids.length === placed && new Set(ids).size === placed)
console.log('c has orders:', (await ordersIn(c)).length > 0)
await node.stop()
await closeDatabases()
