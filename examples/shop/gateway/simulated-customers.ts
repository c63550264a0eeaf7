/**
 * Simulated customers, with `SHOP_CUSTOMERS=on`: about two orders a second, over HTTP like any others, so that the console
 * has something to show.
 */
import { randomInt, randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { upstream } from 'holdfast/services'
import { skus } from '../shared/catalog.ts'

const everyMs = 500
/** One customer in so many also searches. */
const searchEvery = 10

/** @returns stops them. */
export function simulatedCustomers(address: string): () => Promise<void> {
  // Their own node has no tracer, so the trace of an order begins at the gateway.
  const node = holdfast({ namespace: 'customers' })
  const shop = upstream(node, 'storefront', { endpoints: [address], timeoutMs: 30_000 })
  const stopping = new AbortController()
  const { signal } = stopping

  async function look(path: string): Promise<void> {
    await (await shop.fetch(path)).arrayBuffer()
  }

  async function order(): Promise<void> {
    // `u1` is the visitor of the page. One order in 25 has no account, and is compensated.
    const userId = randomInt(25) === 0 ? 'nobody' : `u${randomInt(2, 101)}`
    const sku = skus[randomInt(skus.length)] ?? ''
    const items = [{ sku, quantity: randomInt(1, 3) }]
    // A few products get most looks, as in any shop.
    await look(`/api/catalogue/${randomInt(4) === 0 ? sku : skus[randomInt(3)]}`)
    const response = await shop.fetch('/api/orders', {
      method: 'POST',
      // The key makes a retry safe.
      idempotent: true,
      headers: { 'idempotency-key': randomUUID(), prefer: 'wait=2' },
      body: JSON.stringify({ userId, items }),
    })
    await response.arrayBuffer()
  }

  async function run(): Promise<void> {
    const report = (error: unknown): void => console.error('a simulated customer failed:', error)
    for (let visits = 0; await sleep(everyMs, true, { signal }).catch(() => false); visits += 1) {
      await order().catch(report)
      if (visits % searchEvery === 0) await look('/api/search?q=candle').catch(report)
    }
  }

  const running = run()
  return () => {
    stopping.abort()
    return running.then(() => node.stop())
  }
}
