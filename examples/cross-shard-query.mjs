/** Cross-shard queries: orders in three databases are sorted, grouped and summed as if in one. Needs kysely. */
import { holdfast } from 'holdfast'
import { byHash, shards } from 'holdfast/data'
import { a, b, c, closeDatabases, insertOrder, otherwise } from './order-databases.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const { shard, query } = shards(node, 'orders', {
  databases: { a, b, c },
  placement: byHash({ buckets: 1_024 }),
  tables: { orders: 'user_id' },
})
for (let id = 0; id < 30; id++) {
  const order = { id, userId: id % 10, cents: 100 * id }
  await shard(order.userId).transaction((tx) => insertOrder(tx, order))
}

const ids = (tables) => tables.selectFrom('orders').select('id').orderBy('id')
const own = await query((tables) => ids(tables).where('user_id', '=', 7)) // asks one shard
console.log('orders of user 7:', ...own.map(({ id }) => id))

const spending = (tables) =>
  tables
    .selectFrom('orders')
    .select(['user_id', tables.fn.sum('cents').as('spent')])
    .groupBy('user_id')
const best = await query((tables) => spending(tables).orderBy('spent', 'desc').limit(2))
for (const row of best) console.log(`user ${row.user_id} spent ${row.spent}`)

await node.stop()
await closeDatabases()
