/**
 * An order that its customer changes by requests, until it is paid, withdrawn or abandoned. `main.mjs` plays four orders.
 *
 * What to notice:
 * - The basket is an ordinary variable. A replay rebuilds it from the stored requests.
 * - `waitForAny` takes one message at a time, in stored order, so a change cannot race with the payment.
 * - A refusal answers one request, and the order goes on. The schemas reject malformed requests before they are stored.
 * - A cancel or the timeout compensates the steps. Only a cancel also runs `onCancel`.
 */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { z } from 'zod'

const dayMs = 86_400_000
const limitCents = 10_000

/** `shop` stands for your other systems. Each of its writes gets the step's `id` as an idempotency key. */
export function defineOrders(node, shop, { timeoutMs = 30 * dayMs } = {}) {
  const shipping = workflow(node, 'shipping', { signals: { address: z.string() } }, (skus, flow) =>
    ship(shop, skus, flow),
  )
  const options = {
    schema: z.object({ customer: z.string() }),
    requests: { add: z.string(), remove: z.string() },
    signals: { paid: z.string(), withdrawn: z.undefined(), address: z.string() },
    timeoutMs,
  }

  return workflow(node, 'order', options, async ({ customer }, flow) => {
    flow.onCancel('apology', (cleanup) =>
      cleanup.step('mail', ({ id }) => shop.mail(customer, 'your order was cancelled', id)),
    )
    flow.tag({ stage: 'open' })

    const basket = new Map()
    let next
    for (;;) {
      next = await flow.waitForAny('change or close', {
        requests: ['add', 'remove'],
        signals: ['paid', 'withdrawn'],
      })
      if (next.kind === 'signal') break
      if (next.name === 'add') next.reply(await add(shop, basket, next.payload, flow))
      else next.reply(remove(basket, next.payload))
    }
    if (next.name === 'withdrawn') return refuse('withdrawn by the customer')
    if (basket.size === 0) return refuse('the basket is empty')

    const card = next.payload
    await flow.step('charge', ({ id }) => shop.charge(card, total(basket), id), {
      // The charge may have no result, so the refund names it by its key.
      compensate: (_receipt, { id }) => shop.refund(id),
    })
    flow.tag({ stage: 'paid' })

    const parcel = await flow.begin('parcel', shipping, [...basket.keys()])
    const address = await nextAddress(flow)
    await flow.signal('forward address', shipping, parcel.id, 'address', address)
    const delivery = await parcel.result()
    flow.tag({ stage: 'shipped' })
    return delivery
  })
}

const total = (basket) => [...basket.values()].reduce((sum, cents) => sum + cents, 0)

async function add(shop, basket, sku, flow) {
  if (basket.has(sku)) return refuse(`${sku} is already in the basket`)
  const cents = await flow.step('price', () => shop.priceOf(sku))
  if (cents === undefined) return refuse(`we do not sell ${sku}`)
  if (total(basket) + cents > limitCents) return refuse('over the limit', { limitCents })
  basket.set(sku, cents)
  return total(basket)
}

function remove(basket, sku) {
  return basket.delete(sku) ? total(basket) : refuse(`${sku} is not in the basket`)
}

/** Refuses late changes meanwhile. A request that nothing waits for would keep its caller waiting until the run ends. */
async function nextAddress(flow) {
  for (;;) {
    const next = await flow.waitForAny('address', {
      requests: ['add', 'remove'],
      signals: ['address'],
    })
    if (next.kind === 'signal') return next.payload
    next.reply(refuse('the order is already paid'))
  }
}

async function ship(shop, skus, flow) {
  await flow.step('pack', ({ id }) => shop.pack(skus, id))
  const address = await flow.waitForSignal('address')
  return flow.step('send', ({ id }) => shop.send(skus, address, id))
}
