/** Replication: the primary of three servers is killed, and no acknowledged order is lost. Needs Postgres and pg. */
import { holdfast } from 'holdfast'
import { replication } from 'holdfast/data'
import { postgres } from 'holdfast/drivers/postgres'
import { postgresGroup } from 'holdfast/testing/engines'
import pg from 'pg'

const group = await postgresGroup(3) // a primary and two streaming standbys
const pools = group.servers.map(({ url }) => new pg.Pool({ connectionString: url }))
const [a, b, c] = pools.map((pool) => postgres(pool.on('error', () => {})))

const node = holdfast({ namespace: 'examples' }) // its leases must not be in these servers
const options = { servers: { a, b, c }, confirmedBy: 1, ttlMs: 2_000 }
const orderDb = replication(node, 'order-db', options)
node.on('primaryChanged', ({ from }) => console.log(`a standby took over from ${from}`))

/** A commit that a failover cuts may have happened, so each statement here is safe to repeat. */
async function run(sql) {
  try {
    return await orderDb.transaction((tx) => tx.query(sql))
  } catch (error) {
    if (!['unavailable', 'outcome-unknown'].includes(error.code)) throw error
    return run(sql)
  }
}

await run('CREATE TABLE IF NOT EXISTS orders (id integer PRIMARY KEY)')
await run('INSERT INTO orders VALUES (1) ON CONFLICT DO NOTHING')
await group.servers[0].kill()
await run('INSERT INTO orders VALUES (2) ON CONFLICT DO NOTHING')
console.log('orders:', (await run('SELECT id FROM orders')).rows.length)
await node.stop()
await group.stop()
