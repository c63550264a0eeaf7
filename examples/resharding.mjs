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

console.log(`The databases a and b hold ${placed} orders. Adding c while orders keep coming.`)

// The next release knows `c`, which stays empty until the resharding.
const node = holdfast({ namespace: 'examples', otherwise })
const orders = shards(node, 'orders', { ...layout, databases: { a, b, c } })
await node.start()
await before.stop()

const ending = orders.resharding.run({ databases: ['a', 'b', 'c'] }, { id: 'add-c' })
while (!(await Promise.race([ending, sleep(5)]))) await placeOrder(orders)
const view = await orders.resharding.find('add-c')
console.log(`The resharding has ${view?.end?.status}: ${view?.steps[0]?.status}`)

const ids = (await Promise.all([a, b, c].map(ordersIn))).flat().map(({ id }) => id)
console.log('Orders were placed during the move:', placed > 50)
console.log(`Lost: ${placed - new Set(ids).size}. Stored twice: ${ids.length - new Set(ids).size}.`)
console.log('The database c now has orders:', (await ordersIn(c)).length > 0)
await node.stop()
await closeDatabases()
console.log(
  '\nNotice: only the buckets that c takes over move. Writes to a bucket wait briefly while it changes its owner.',
)
