/** Ids and numbers: snowflakes and sequences, which never come twice. */
import { holdfast } from 'holdfast'
import { sequence, snowflake } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })

const orderIds = snowflake(node, 'order') // no store call per id
const [first, second] = [await orderIds.next(), await orderIds.next()]
console.log('ids grow with time:', first < second)

const customerIds = sequence(node, 'customer', { step: 1_000 }) // takes 1,000 at a time
console.log('customers', await customerIds.next(), await customerIds.next())
await node.stop()
