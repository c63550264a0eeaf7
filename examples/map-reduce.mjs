/** MapReduce: a file is split into tasks, summed by key, and a broken line is reported. */
import { writeFileSync } from 'node:fs'
import { holdfast } from 'holdfast'
import { jsonLines, mapReduce } from 'holdfast/compute'
import { otherwise, temporaryFolder } from './engine.mjs'

const folder = temporaryFolder()
const lines = Array.from({ length: 3_000 }, (_, index) =>
  JSON.stringify({ items: [{ sku: ['tea', 'cup', 'pot'][index % 3], quantity: 1 + (index % 3) }] }),
)
writeFileSync(`${folder}/orders.jsonl`, lines.with(2_499, '{"items":[{"sk').join('\n'))

const node = holdfast({ namespace: 'examples', otherwise, observe: [] })
const total = (_sku, quantities) => [...quantities].reduce((sum, quantity) => sum + quantity)
const soldBySku = mapReduce(node, 'sold-by-sku', {
  map: (order) => order.items.map(({ sku, quantity }) => [sku, quantity]),
  combine: total, // sums travel instead of single quantities
  reduce: total,
})
await node.start()

const orders = jsonLines(`${folder}/*.jsonl`, { skipMax: 10, splitBytes: 32_000 })
console.log(`Summing ${lines.length} orders by product, in splits of 32 kB. One line is cut off.`)
const sold = await soldBySku.run(orders)
for await (const [sku, quantity] of sold) console.log(`  ${sku}: ${quantity} sold`)
console.log(`Read ${sold.records} orders, and skipped line ${sold.badRecords[0].line}.`)
await node.stop()
console.log(
  '\nNotice: each split is a task in a queue, so every process that defines the job shares the work.',
)
