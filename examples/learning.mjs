/** Distributed learning: k-means finds three segments of customers, however the file is split. */
import { writeFileSync } from 'node:fs'
import { holdfast } from 'holdfast'
import { jsonLines, kMeans, training } from 'holdfast/compute'
import { otherwise, temporaryFolder } from './engine.mjs'

const file = `${temporaryFolder()}/customers.jsonl`
const customers = Array.from({ length: 1_500 }, (_, index) => ({
  orders: [1, 10, 40][index % 3] + (index % 5),
  spentCents: [5_000, 80_000, 300_000][index % 3] + index,
}))
writeFileSync(file, customers.map((customer) => JSON.stringify(customer)).join('\n'))

const node = holdfast({ namespace: 'examples', otherwise })
const segments = training(node, 'customer-segments', {
  learner: kMeans({ clusters: 3 }),
  features: ({ orders, spentCents }) => [orders, spentCents / 10_000], // of comparable scales
})
await node.start()

const model = await segments.run(jsonLines(file, { splitBytes: 20_000 }))
const { centroids, sizes } = model.parameters
const segment = model.predict({ orders: 9, spentCents: 70_000 })
console.log(
  `A customer with 9 orders is in the segment of ${sizes[segment]} customers with ${centroids[segment][0]} orders on average`,
)

const whole = await segments.run(jsonLines(file))
console.log(
  'Training on the unsplit file gives the same model:',
  JSON.stringify(whole) === JSON.stringify(model),
)
await node.stop()
