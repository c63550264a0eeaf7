/**
 * Reshards the orders of a running shop: `node build/shop/order/reshard.js DATA a,b`. If this process is killed, one of
 * the shop goes on.
 */
import { readdirSync } from 'node:fs'
import process from 'node:process'
import { shardedOrders } from './sharded-orders.ts'

const [dataFolder, wanted] = process.argv.slice(2)
if (!dataFolder || !wanted) throw new Error('expected the data folder, and shards such as a,b')
const names = readdirSync(dataFolder).flatMap(
  (file) => /^order-shard-(.+)\.db$/.exec(file)?.[1] ?? [],
)
const orders = await shardedOrders({ dataFolder, onStop() {} }, names)
const end = await orders.resharding.run({ databases: wanted.split(',') })
console.log(
  end.status === 'committed' ? `the orders are on ${wanted}` : `${end.status}: ${end.reason}`,
)
process.exitCode = end.status === 'committed' ? 0 : 1
await orders.close()
