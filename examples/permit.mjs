/** A lock without a fencing token, the only kind that Redlock and memcached have: it saves work and protects no data. */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const pageLock = lock(node, 'page', { ttlMs: 10_000, fence: false })

async function rendersOf(request) {
  let page
  let renders = 0
  async function renderIfMissing() {
    if (page !== undefined) return
    renders += 1
    page = await sleep(20, '<html>')
  }
  await Promise.all(Array.from({ length: 10 }, () => request(renderIfMissing)))
  return renders
}
console.log('Ten requests want a page that is not rendered yet.')
console.log('Renders without a lock:', await rendersOf((render) => render()))
console.log('Renders with a lock:', await rendersOf((render) => pageLock.run('front', render)))
console.log(
  '\nNotice: if this lock fails, a page is rendered twice, which is harmless. For data, see "fence".',
)
await node.stop()
