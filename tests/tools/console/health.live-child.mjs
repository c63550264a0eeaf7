// A worker that holds its jobs until it is killed.
import { inspectable } from '../../../dist/api/console.js'
import { sqlite } from '../../../dist/api/drivers/sqlite.js'
import { job, workflow } from '../../../dist/api/jobs.js'
import { holdfast, refuse } from '../../../dist/index.js'

const otherwise = sqlite(process.argv[2])
const identity = { process: 'worker-1', release: 'v42' }
const node = holdfast({ namespace: 'billing', ...identity, otherwise, observe: [] })
inspectable(node)
job(node, 'export').consume(() => new Promise(() => {}), { concurrency: 5, ttlMs: 3_000 })
job(node, 'send-mail').consume(({ error }) => Promise.reject(new Error(error)), { attemptsMax: 1 })
const hang = () => new Promise(() => {})
const shipping = workflow(node, 'ship', { ttlMs: 3_000 }, (isLost, flow) =>
  isLost ? refuse('the parcel is lost') : flow.step('pack', hang),
)
await node.start()
process.on('disconnect', () => process.exit())
process.on('message', async () => {
  await shipping.begin(true, { id: 'lost' })
  await shipping.begin(false, { id: 'stuck' })
})
process.send('ready')
