/** Saga: a failed step leaves earlier steps done, so a saga runs their compensations in reverse order. */
import { holdfast, refuse } from 'holdfast'
import { findTransactions, saga } from 'holdfast/transactions'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const shop = { stock: 10, coupons: 5 }
const add = (what, count) => () => {
  shop[what] += count
  console.log(`  ${count < 0 ? 'take' : 'compensate'} ${what}: ${shop[what]} left`)
}
const charge = ({ cents }) => (cents > 1_000 ? refuse('card declined') : 'charged')

const placeOrder = saga(node, 'place-order', { version: 1 })
  .step('stock', { run: add('stock', -1), compensate: add('stock', 1) })
  .step('coupon', { run: add('coupons', -1), compensate: add('coupons', 1) })
  .step('payment', { run: charge, pivot: true }) // after the pivot, the saga only goes forward
  .step('parcel', { run: () => console.log('  ship the parcel') })
await node.start()

console.log('An order that succeeds:')
console.log('  result:', (await placeOrder.run({ cents: 300 }, { id: 'order-1' })).status)
console.log('The same id again, which runs no step:')
console.log('  result:', (await placeOrder.run({ cents: 300 }, { id: 'order-1' })).status)

console.log('An order whose payment fails after two steps have committed:')
const { status, reason } = await placeOrder.run({ cents: 900_000 }, { id: 'order-2' })
console.log(`  result: ${status}, ${reason}`)
const [{ steps }] = await findTransactions(node, 'order-2')
console.log('  stored steps:', steps.map((step) => `${step.name} ${step.status}`).join(', '))

console.log(
  '\nNotice: no lock spans the steps, so other orders saw the lower stock until the compensation.',
)
await node.stop()
