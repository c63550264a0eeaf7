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

/** @returns stops them. */
export function simulatedCustomers(address: string): () => Promise<void> {
  // Their own node has no tracer, so the trace of an order begins at the gateway.
  const node = holdfast({ namespace: 'customers' })
  const shop = upstream(node, 'storefront', { endpoints: [address], timeoutMs: 30_000 })
  const stopping = new AbortController()
  const { signal } = stopping

  async function order(): Promise<void> {
    // `u1` is the visitor of the page. One order in 25 has no account, and is compensated.
    const userId = randomInt(25) === 0 ? 'nobody' : `u${randomInt(2, 101)}`
    const items = [{ sku: skus[randomInt(skus.length)], quantity: randomInt(1, 3) }]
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
    while (await sleep(everyMs, true, { signal }).catch(() => false)) {
      await order().catch((error: unknown) => console.error('a simulated order failed:', error))
    }
  }

  const running = run()
  return () => {
    stopping.abort()
    return running.then(() => node.stop())
  }
}
