/** Table shards: the user chooses the database, the order's id chooses the table, and both databases have all countries. */
import { holdfast } from 'holdfast'
import { byHash, shards } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { temporaryFolder } from './engine.mjs'

const { DatabaseSync } = await import('node:sqlite')
const [a, b] = [new DatabaseSync(':memory:'), new DatabaseSync(':memory:')]
const names = ['orders_0', 'orders_1', 'orders_2']
for (const file of [a, b]) {
  file.exec('CREATE TABLE countries (id INT PRIMARY KEY, name TEXT)')
  for (const name of names) file.exec(`CREATE TABLE ${name} (id INT, user_id INT, country INT)`)
}
const node = holdfast({ namespace: 'examples', otherwise: sqlite(`${temporaryFolder()}/map.db`) })
const { shard, broadcast } = shards(node, 'orders', {
  databases: { a: sqlite(a), b: sqlite(b) },
  placement: byHash({ buckets: 1_024 }),
  tables: { orders: { key: 'user_id', tableShards: { count: 3, key: 'id', by: 'modulo' } } },
  broadcast: ['countries'],
})
await broadcast((tx) => tx.exec("INSERT INTO countries VALUES (0, 'China'), (1, 'Peru')"))
console.log('Five users place the orders 0 to 10. The ids in each database and table:')
for (let id = 0; id < 11; id++) {
  const insert = `INSERT INTO ${shard(id % 5).table('orders', id)} VALUES (?, ?, ?)`
  await shard(id % 5).transaction((tx) => tx.prepare(insert).run(id, id % 5, id % 2))
}
for (const [database, file] of Object.entries({ a, b })) {
  const ids = (name) => file.prepare(`SELECT id FROM ${name}`).all().flatMap(Object.values)
  console.log(`${database}:`, ...[...names, 'countries'].map((name) => `${name} [${ids(name)}]`))
}

const table = shard(2).table('orders', 7)
const join = `SELECT name FROM ${table} o JOIN countries ON countries.id = country WHERE o.id = 7`
const { name } = await shard(2).transaction((tx) => tx.prepare(join).get())
console.log(
  `Order 7 of user 2 is in ${table}. A join in its own database finds its country: ${name}`,
)
console.log(
  '\nNotice: each order is in one of six tables. The countries were written once, and are in both databases.',
)
await node.stop()
