/** What the four applications share: a node, its features, and the sale of the last two bars of soap. */
import { holdfast, refuse } from 'holdfast'
import { counter } from 'holdfast/coordination'
import { sessions } from 'holdfast/data'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { idempotency } from 'holdfast/transactions'
import { otherwise } from '../engine.mjs'

export const port = Number(process.env.PORT ?? 3000)
export const node = holdfast({ namespace: 'examples', otherwise })
export const logins = sessions(node, 'logins', { idleMs: 1_800_000, owner: (data) => data.userId })
export const charges = idempotency(node, 'charges', { ttlMs: 30_000 })
export const checkoutLimit = limiter(node, 'checkout', {
  rate: tokenBucket({ count: 100, everyMs: 60_000 }),
  outage: 'allow',
})
const sold = counter(node, 'sold')

/** With the id of the request it counts once, even if the process dies before it answers. */
export async function sell(id) {
  const number = await sold.tryAdd('soap', 1, { max: 2, id })
  if (number === undefined) throw refuse('sold out')
  return { number: Number(number) }
}
