// Makes one large call on a SQLite file: `node --max-old-space-size=256 small-heap.mjs CALL COUNT FILE`.
import { holdfast } from 'holdfast'
import { cache, searchIndex, store } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job, workflow } from 'holdfast/jobs'
import { queue, topic } from 'holdfast/messaging'

const [name, count, file] = process.argv.slice(2)
const node = holdfast({ namespace: 'shop', observe: [], otherwise: sqlite(file) })
const listOf = (make) => Array.from({ length: Number(count) }, (_, n) => make(n))
const padding = 'x'.repeat(250_000)

const calls = {
  jobs: () => job(node, 'j').beginAll(listOf((n) => ({ input: { n } }))),
  'jobs with ids': () => job(node, 'j').beginAll(listOf((n) => ({ id: `j${n}`, input: { n } }))),
  'large jobs': () => job(node, 'j').beginAll(listOf((n) => ({ input: { n, padding } }))),
  runs: () => workflow(node, 'w', () => {}).beginAll(listOf((n) => ({ input: { n } }))),
  queue: () => queue(node, 'q').sendAll(listOf((n) => ({ payload: { n, padding } }))),
  topic: () => topic(node, 't').sendAll(listOf((n) => ({ payload: { n, padding } }))),
  cache: () => cache(node, 'c', { freshMs: 1_000 }).getAll(listOf((n) => `k${n}`)),
  store: () => store(node, 's').getAll(listOf((n) => `k${n}`)),
  search() {
    const index = searchIndex(node, 'i', { fields: { title: 'text' } })
    return Promise.all(listOf((n) => index.set(n, { title: `soap number ${n}` })))
  },
}

await calls[name]()
await node.stop()
