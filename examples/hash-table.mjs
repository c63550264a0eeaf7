/** Distributed hash table (DHT): any node finds a value, which moves when its holders leave. */
import { holdfast } from 'holdfast'
import { dht } from 'holdfast/data'
import { otherwise } from './engine.mjs'

// In real life each node is a process of its own.
const nodes = [...'abcde'].map((process) => holdfast({ namespace: 'examples', process, otherwise }))
const tables = nodes.map((node) => dht(node, 'thumbnails', { copies: 3, retainMs: 86_400_000 }))
for (const node of nodes) await node.start()

await tables[4].set('kelp-soap', 'a picture of kelp soap')
console.log('Five nodes keep three replicas of each value. Node e stores one.')
console.log('Node a looks it up:', await tables[0].get('kelp-soap'))
console.log('Node a looks up a key that nobody stored:', await tables[0].get('rope'))

for (const table of tables.slice(1)) await table.stop()
console.log('After the other four have shut down, a finds:', await tables[0].get('kelp-soap'))
await Promise.all(nodes.map((node) => node.stop()))
console.log(
  '\nNotice: no node has a directory of keys. The hash of a key says which nodes hold it.',
)
