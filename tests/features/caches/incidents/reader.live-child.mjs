// Reads every product again and again through a cache that follows its table, and reports each sweep.
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { cache, lfu, tableChanges } from 'holdfast/data'
import { redis } from 'holdfast/drivers/redis'

const { engine, url, redisUrl, ids, version } = JSON.parse(process.argv[2])
const database = (await import(`holdfast/drivers/${engine}`))[engine](url)
const pool =
  engine === 'postgres'
    ? new (await import('pg')).default.Pool({ connectionString: url })
    : (await import('mysql2/promise')).createPool(url)
const node = holdfast({
  namespace: 'incidents',
  cache: redis(redisUrl),
  otherwise: database,
  observe: [],
})
let loads = 0
const products = cache(node, 'products', {
  freshMs: 86_400_000,
  version,
  near: lfu({ entriesMax: 1_000 }),
  follows: [tableChanges(node, 'products', { table: 'products', key: 'id' })],
  async load(id) {
    loads += 1
    const result = await pool.query(`SELECT revision FROM products WHERE id = ${Number(id)}`)
    // Lets a write overtake the value on its way into the cache.
    await sleep(20)
    return (result.rows ?? result[0])[0].revision
  },
})
await node.start()

let isStopping = false
process.on('disconnect', () => process.exit())
process.on('SIGTERM', () => {
  isStopping = true
})
while (!isStopping) {
  const beganMs = Number(process.hrtime.bigint()) / 1e6
  const revisions = await Promise.all(ids.map((id) => products.get(id).catch(String)))
  process.send({ beganMs, revisions, loads })
  loads = 0
  await sleep(20)
}
await node.stop()
process.exit()
