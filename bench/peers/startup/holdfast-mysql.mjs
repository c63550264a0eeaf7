import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { mysql } from 'holdfast/drivers/mysql'

const node = holdfast({ namespace: 's', otherwise: mysql(process.argv[2]) })
const held = await lock(node, 'a', { ttlMs: 10_000 }).acquire('a')
await held.release()
const rss = process.memoryUsage.rss()
await node.stop()
console.log(Math.round(rss / 2 ** 20))
