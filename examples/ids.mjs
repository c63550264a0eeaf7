/** Unique ids: two processes issue snowflake ids and numbers from segments, without a call for each id. */
import { holdfast } from 'holdfast'
import { sequence, snowflake } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const names = ['web-1', 'web-2']
const nodes = names.map((process) => holdfast({ namespace: 'examples', process, otherwise }))

async function issue(node) {
  const orderIds = snowflake(node, 'order') // time, a leased worker number, and a counter
  const ids = []
  while (ids.length < 5_000) ids.push(await orderIds.next())
  return ids
}
const issued = await Promise.all(nodes.map(issue))
const isSorted = (ids) => ids.every((id, index) => index === 0 || id > ids[index - 1])
console.log(
  `Snowflake: ${issued.flat().length} ids from two processes, ${new Set(issued.flat()).size} distinct.`,
)
console.log('They increase in each process:', issued.every(isSorted))

for (const [index, node] of nodes.entries()) {
  const customers = sequence(node, 'customer', { step: 1_000 }) // reserves 1,000 numbers at a time
  console.log(
    `Segments: ${names[index]} issues ${await customers.next()}, ${await customers.next()}`,
  )
}
console.log('\nNotice: both kinds are unique, but have gaps and no strict order between processes.')
await Promise.all(nodes.map((node) => node.stop()))
