/** Stream windows: revenue per minute by the time of the sale, in whatever order the events come. */
import { holdfast } from 'holdfast'
import { aggregation, sum, tumbling } from 'holdfast/compute'
import { topic } from 'holdfast/messaging'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise, observe: [] })
const sales = topic(node, 'sales', { partitions: 1 })
const revenue = aggregation(node, 'revenue', {
  from: sales,
  at: (sale) => sale.at,
  value: (sale) => sale.cents,
  summary: sum(),
  window: tumbling({ sizeMs: 60_000 }),
  lateMaxMs: 5_000,
})
const sell = (time, cents) => sales.send({ at: new Date(`2025-03-01T${time}Z`), cents })
const first = (group) => new Promise((resolve) => group.consume(resolve, { concurrency: 1 }))

await sell('12:00:10', 500)
await sell('12:01:02', 300)
await sell('12:00:59', 250) // out of order, but within five seconds
await sell('12:01:30', 100) // closes the first minute
await node.start()
const { start, value } = await first(revenue.group('dashboard'))
console.log(
  'Sales of 500 at 12:00:10, 300 at 12:01:02, 250 at 12:00:59 and 100 at 12:01:30 arrive in this order.',
)
console.log(`Revenue of the minute from ${start.toISOString()}: ${value}`)

await sell('12:00:30', 999)
console.log(
  'A sale at 12:00:30 arrives after that result, and is set aside as late:',
  (await first(revenue.late)).cents,
)
await node.stop()
console.log(
  '\nNotice: a window waits five seconds for stragglers. Waiting longer would catch more, and delay every result.',
)
