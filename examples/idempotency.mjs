/** Idempotency keys: a retried request charges a card twice, unless it carries a key. */
import { holdfast } from 'holdfast'
import { idempotency } from 'holdfast/transactions'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const requests = idempotency(node, 'charge', { ttlMs: 10_000 })
let charges = []
const charge = async ({ cents }) => ({ receipt: charges.push(cents) })
const request = { cents: 500 }

console.log('The response to a payment is lost, so the client sends the request again.')
await charge(request)
await charge(request)
console.log(`Without a key, the card is charged: ${charges.join(' + ')}`)

console.log('With a key:')
charges = []
const show = (label, { status, response }) =>
  console.log(`  ${label}: ${status}${response ? `, receipt ${response.receipt}` : ''}`)
const send = (body) => requests.run('key-1', body, () => charge(body))
const first = await requests.run('key-1', request, async () => {
  show('a retry while the first request runs', await send(request))
  return charge(request)
})
show('the first request', first)
show('a retry afterwards', await send(request))
await send({ cents: 999 }).catch(({ code }) =>
  console.log(`  the key with another amount: ${code}`),
)
console.log(`  The card is charged: ${charges.join(' + ')}`)

console.log(
  '\nNotice: the retry gets the stored response of the first request, and the work does not run again.',
)
await node.stop()
