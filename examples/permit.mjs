/** Lock without a token: it saves double work and protects no data. Redlock and memcached have only this kind. */
import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const pageLock = lock(node, 'page', { ttlMs: 10_000, fence: false }) // two holders at once do no harm

await pageLock.run('front', async (permit) => {
  console.log('rendering:', permit.isHeld())
  console.log('a second renderer:', await pageLock.tryAcquire('front', { waitMs: 50 }))
})
console.log('free again:', (await pageLock.tryAcquire('front')) !== undefined)
await node.stop()
