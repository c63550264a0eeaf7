/** A process that misses a key 250 times at once. Its load ends only when the test sends the value. */
import { holdfast } from 'holdfast'
import { cache, lru } from 'holdfast/data'
import { otherwise } from '../../../examples/engine.mjs'

const node = holdfast({ namespace: 'test', otherwise })
let finish = () => {}
function load() {
  process.send({ loading: true })
  return new Promise((resolve) => {
    finish = resolve
  })
}
const options = { freshMs: 3_600_000, near: lru({ entriesMax: 10 }), load }
const caches = {
  patient: cache(node, 'rows', { ...options, timeoutMs: 600_000 }),
  // The same entries, with a right that soon ends.
  hasty: cache(holdfast({ namespace: 'test', otherwise }), 'rows', {
    ...options,
    timeoutMs: 1_500,
  }),
}
process.on('disconnect', () => process.exit())
process.on('message', async ({ key, value, by = 'patient' }) => {
  if (key === undefined) return finish(value)
  const { misses } = caches[by].stats()
  const gets = Promise.all(Array.from({ length: 250 }, () => caches[by].get(key).catch(String)))
  while (caches[by].stats().misses < misses + 250) await new Promise((go) => setTimeout(go, 10))
  process.send({ missed: true })
  process.send({ values: await gets })
})
await node.start()
process.send({ ready: true })
