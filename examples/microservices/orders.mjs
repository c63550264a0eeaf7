/** The orders service runs the saga. It knows the names of the other services, but no address. */
import { json } from 'node:stream/consumers'
import { circuitBreaker, policy } from 'holdfast/resilience'
import { discovery, upstream } from 'holdfast/services'
import { remoteBranch, saga } from 'holdfast/transactions'
import { listen, node } from './service.mjs'

const connect = (name) =>
  upstream(node, name, {
    endpoints: discovery(node, name, { namespace: name }),
    health: { path: '/ready', everyMs: 2_000 },
    policy: policy(node, name, [
      circuitBreaker({ failureShareMax: 0.5, count: 4, openMs: 60_000 }),
    ]),
  })
const stock = connect('stock')
const payments = connect('payments')

const place = saga(node, 'place', { version: 1 })
  .step('stock', { remote: remoteBranch('http://stock/reserve', { fetch: stock.fetch }) })
  .step('pay', {
    remote: remoteBranch('http://payments/charge', { fetch: payments.fetch }),
    pivot: true,
    refusalIsFinal: true,
    attemptsMax: 3,
  })

const read = (service) =>
  service.fetch('/').then(
    (response) => response.text(),
    (error) => error.code,
  )

await listen(async (request, response) => {
  const { id, ...order } = await json(request)
  const { status } = await place.run(order, { id })
  response.end(`${status}; soap: ${await read(stock)}, balance: ${await read(payments)}`)
})
