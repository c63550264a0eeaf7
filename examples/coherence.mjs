/** Cache coherence (MESI): two processes read from their own memory, and never see an old price. */
import { holdfast } from 'holdfast'
import { cache } from 'holdfast/data'
import { otherwise } from './engine.mjs'

const names = ['office', 'till'] // in real life, each on a machine of its own
const nodes = names.map((process) => holdfast({ namespace: 'examples', process, otherwise }))
const [office, till] = nodes.map((node) =>
  cache(node, 'prices', { freshMs: 600_000, coherence: 'mesi', ttlMs: 30_000, timeoutMs: 60_000 }),
)

let wrong = 0
for (let cents = 400; cents < 500; cents++) {
  await office.set('kelp-soap', cents) // returns when no process can read the old price any more
  for (let sale = 0; sale < 10; sale++) {
    if ((await till.get('kelp-soap')) !== cents) wrong += 1
  }
}
console.log(
  'The office changes a price 100 times, and a till reads it ten times after each change.',
)
console.log('Stale reads:', wrong)
console.log("Over 80% of the reads came from the till's own memory:", till.stats().nearHits > 800)
await Promise.all(nodes.map((node) => node.stop()))
console.log(
  '\nNotice: a write waits until every other cache has dropped the key. Writes pay for reads that are local and current.',
)
