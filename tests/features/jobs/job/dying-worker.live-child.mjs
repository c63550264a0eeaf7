/** A worker that records each start of a job in a file, and kills itself inside its nth handler. */
import { appendFileSync } from 'node:fs'
import { job } from 'holdfast/jobs'
import { connect } from '../workflow/engines.mjs'

const [engine, url, startsPath, dieAt] = process.argv.slice(2)
const { node } = await connect(engine, url)
let started = 0

// A worker that is killed can hold all permits, so the next one starts only if they are freed.
job(node, 'mail', { permits: 4 }).consume(
  (_, { id, attempt }) => {
    const start = `${id} attempt ${attempt} in ${process.pid}`
    appendFileSync(startsPath, `${start}\n`)
    started += 1
    if (started === Number(dieAt)) process.kill(process.pid, 'SIGKILL')
    return start
  },
  { concurrency: 4, ttlMs: 2_000 },
)
await node.start()
