/** Lock: one holder per key among all processes, and a token that the protected resource can compare. */
import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const invoiceLock = lock(node, 'invoice', { ttlMs: 10_000 })

const first = await invoiceLock.acquire('42')
console.log('held:', first.isHeld())
console.log('a second holder:', await invoiceLock.tryAcquire('42'))
const other = await invoiceLock.tryAcquire('43')
console.log('another invoice is free:', other !== undefined)
await other?.release()

// An operator takes it away. The next holder has a larger token, so a database that compares tokens refuses the first one.
await invoiceLock.evict('42')
const second = await invoiceLock.acquire('42')
console.log('the token grew:', second.token > first.token)
console.log('the first holder still had it:', await first.release())

await second.release()
await node.stop()
