/**
 * The share of reads of hot keys that reach the source while Redis is down: 20 keys, each read every 15 ms, with a load of
 * 5 ms. The measurement begins four seconds after the kill, when the default `outageMs` is over.
 *
 *   npm run build && node bench/peers/cache-outage.mjs
 */
import { holdfast } from 'holdfast'
import { cache, lru } from 'holdfast/data'
import { redis } from 'holdfast/drivers/redis'
import { redisServer } from 'holdfast/testing/engines'
import { bench, check, now, sleep, version } from './lib.mjs'

const keys = Array.from({ length: 20 }, (_, index) => `product:${index}`)

const contestant = (name, options) => ({
  name,
  version: version('holdfast'),
  async open() {
    const server = await redisServer({ args: [] })
    const node = holdfast({ namespace: 'outage', cache: redis(server.url), observe: [] })
    const products = cache(node, 'products', {
      freshMs: 3_600_000,
      load: (key) => sleep(5).then(() => key),
      ...options,
    })
    await products.warm(keys)
    await server.kill()
    return { products, close: () => node.stop().then(() => server.stop()) }
  },
})

async function sourceShare({ products }, ms) {
  const before = products.stats().loads
  const reads = []
  const read = async (key) => check((await products.get(key)) === key, 'the value comes back')
  for (const end = now() + ms; now() < end; await sleep(15)) reads.push(...keys.map(read))
  await Promise.all(reads)
  return { value: (100 * (products.stats().loads - before)) / reads.length, reads: reads.length }
}

await bench({
  subject: 'cache',
  seconds: 9,
  contestants: [
    contestant('holdfast lru', { near: lru({ entriesMax: 1_000 }) }),
    contestant('holdfast without near'),
  ],
  measures: [
    {
      metric: 'redis-down-loads',
      unit: '% of reads',
      better: 'lower',
      warmMs: 4_000,
      run: sourceShare,
    },
  ],
})
process.exit(0)
