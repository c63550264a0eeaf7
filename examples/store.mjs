/** Store: a login code that expires, and that only one of many requests can use. */
import { holdfast } from 'holdfast'
import { store } from 'holdfast/data'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const codes = store(node, 'login-codes', { ttlMs: 600_000 })

await codes.set('ann', '123456')
console.log('a second code is accepted:', await codes.add('ann', '654321'))

const taken = await Promise.all(Array.from({ length: 20 }, () => codes.take('ann')))
console.log('requests that got the code:', taken.filter(Boolean).length, 'of', taken.length)
console.log('\nNotice: `take` reads and deletes in one atomic step, also across processes.')
await node.stop()
