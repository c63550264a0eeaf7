/** Cache: one load for all who wait, copies in this process and in the engine. */
import { holdfast } from 'holdfast'
import { cache, lru } from 'holdfast/data'
import { cacheDriver } from './engine.mjs'

const node = holdfast({ namespace: 'examples', cache: cacheDriver() })
const prices = new Map([['kelp-soap', 499]])
let loads = 0
const products = cache(node, 'products', {
  freshMs: 60_000,
  staleMs: 600_000, // given out while a new one is loaded, or cannot be
  timeoutMs: 60_000,
  near: lru({ entriesMax: 10_000 }),
  async load(sku) {
    loads += 1
    return prices.has(sku) ? { sku, cents: prices.get(sku) } : null
  },
})

const answers = await Promise.all(Array.from({ length: 1_000 }, () => products.get('kelp-soap')))
console.log(answers.length, 'answers from', loads, 'load:', answers[0])
console.log('no such thing:', await products.get('unicorn')) // kept too, for five seconds

prices.set('kelp-soap', 549)
console.log('the copy:', (await products.get('kelp-soap')).cents)
await products.delete('kelp-soap')
console.log('after delete:', (await products.get('kelp-soap')).cents)
await node.stop()
