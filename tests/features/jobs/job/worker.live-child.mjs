/** A worker that notes the start and the end of each job in a file that all share. */
import { appendFileSync, existsSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { job } from 'holdfast/jobs'
import { connect } from '../workflow/engines.mjs'

const [engine, url, notesPath] = process.argv.slice(2)
const { node } = await connect(engine, url)
const note = (...words) => appendFileSync(notesPath, `${[process.pid, ...words].join(' ')}\n`)

job(node, 'limited', { permits: 5, groups: { permits: 2 } }).consume(
  async (_, { id, group }) => {
    note('began', id, group)
    do await setTimeout(30)
    while (existsSync(`${notesPath}.hold`))
    note('ended', id, group)
    return process.pid
  },
  { concurrency: 4, ttlMs: 8_000 },
)
await node.start()
process.send('ready')
