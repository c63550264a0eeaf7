// A process that aggregates sales with the build in a given folder, and prints how many it has committed.
import { writeSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'

const [build, file, window] = process.argv.slice(2)
const load = (name) => import(createRequire(join(build, 'package.json')).resolve(name))
const { holdfast } = await load('holdfast')
const { aggregation, sum } = await load('holdfast/compute')
const { sqlite } = await load('holdfast/drivers/sqlite')
const { topic } = await load('holdfast/messaging')

const event = (name) => writeSync(1, `${name}\n`)
async function count(name) {
  if (name !== 'aggregationEvents') return
  event(`committed ${(await node.publications.read())['aggregations/revenue']?.counted}`)
}

const node = holdfast({ namespace: 'shop', otherwise: sqlite(file), observe: [{ event, count }] })
aggregation(node, 'revenue', {
  from: topic(node, 'sales'),
  at: ({ at }) => at,
  key: ({ key }) => key,
  value: ({ cents }) => cents,
  summary: sum(),
  window: JSON.parse(window),
  lateMaxMs: 50,
  quietMs: Infinity,
  ttlMs: 2_000,
})
await node.start()
process.once('SIGTERM', () => node.stop().then(() => event('ended')))
