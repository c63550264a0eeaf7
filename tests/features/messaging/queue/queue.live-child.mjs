// A process that only consumes. It runs the built package, as a user's process would.
import { sqlite } from '../../../../dist/api/drivers/sqlite.js'
import { queue } from '../../../../dist/api/messaging.js'
import { holdfast } from '../../../../dist/index.js'

const [path, when] = process.argv.slice(2)
const node = holdfast({ namespace: 'live', otherwise: sqlite(path), observe: [] })
const jobs = queue(node, 'jobs')
const consume = () => jobs.consume(() => {}, { concurrency: 8, ttlMs: 500 })

if (when === 'early') consume()
await node.start()
if (when === 'late') consume()
// Nothing else keeps this process alive.
process.once('SIGTERM', async () => {
  await node.stop()
  process.exit(0)
})
process.stdout.write('started\n')
