// A worker. At the record `after` it sends itself `signal`. Without a signal it waits at its first record until it is told to go on.
import { once } from 'node:events'
import { jsonLines, mapReduce } from 'holdfast/compute'
import { files } from 'holdfast/drivers/files'
import { map, total } from '../../../../bench/map-reduce/orders.mjs'
import { connect } from '../../messaging/delivery/brokers.mjs'

const { address, ttlMs, splitBytes, signal, after } = JSON.parse(process.argv[2])
const { node } = await connect(address)
let records = 0
let isHeld = signal === undefined

function validate(value) {
  records += 1
  if (records === after) process.kill(process.pid, signal)
  return isHeld ? released.then(() => ({ value })) : { value }
}

const schema = { '~standard': { version: 1, vendor: 'test', validate } }
const sold = mapReduce(node, 'sold', {
  schema,
  map,
  reduce: total,
  ttlMs,
  shuffle: files(address.folder),
})
const released = once(process, 'message')
process.on('disconnect', () => process.exit())
process.on('message', async (request) => {
  isHeld = false
  if (request === 'begin')
    await sold.begin(jsonLines(`${address.folder}/orders.jsonl`, { splitBytes }), {
      id: 'november',
    })
  if (request !== 'stop') return
  await node.stop({ drainMs: 120_000 })
  process.send(process.resourceUsage().maxRSS / 1_000)
})
await node.start()
process.send('ready')
