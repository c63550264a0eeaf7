/**
 * Fills a store through the methods that a node had until 0.6, and dies with work in flight. It runs only on such a release.
 */
import { readFileSync } from 'node:fs'
import { holdfast } from 'holdfast'
import { nodeRuntime } from 'holdfast/runtime/nodejs'
import { openEngine } from './engines.mjs'

const { engine, address } = JSON.parse(readFileSync(process.argv[2], 'utf8'))
const runtime = nodeRuntime()
const { drivers } = await openEngine(engine, address, { runtime })
const node = await holdfast({ namespace: 'shop', runtime, ...drivers, sagas: { holdMs: 1_000 } })
const never = () => new Promise(() => {})
const decadesMs = 30 * 365 * 86_400_000

const orders = node.queue('orders')
await orders.send('now', { key: 'customer-7' })
await orders.send('in an hour', { key: 'customer-7', delayMs: 3_600_000 })
await orders.send('behind it', { key: 'customer-7' })
const soonDueMs = Date.now() + 62_000
await orders.send('soon', { key: 'customer-8', delayMs: 62_000 })
await orders.send('after soon', { key: 'customer-8' })

const keys = node.idempotency({ retainMs: decadesMs, holdMs: 1_000 })
const charge = { operation: 'charge', fingerprint: 'cents=5' }
await keys.run('answered', charge, async () => ({ receipt: 7 }))
await keys.run('answered', { ...charge, tenant: 'acme' }, async () => ({ receipt: 8 }))
await keys.run(
  'a/b',
  { operation: 'POST /refunds', fingerprint: 'Grüße 肥皂' },
  async () => 'refunded',
)
const openKey = await new Promise((saved) => {
  keys.run('open', charge, async (attempt) => {
    await attempt.save({ step: 2 })
    saved(attempt.key)
    return never()
  })
})

const payKey = await new Promise((paying) => {
  function pay(_, { key }) {
    paying(key)
    return never()
  }
  const place = node
    .saga('place', { version: 1 })
    .step('reserve', { run: () => 'reserved on 0.6', compensate: () => {} })
    .step('pay', { run: pay, timeoutMs: 3_600_000 })
  node.start().then(() => place.begin({ sku: 'soap' }, { id: 'half-way' }))
})

process.stdout.write(JSON.stringify({ soonDueMs, openKey, payKey }), () => process.exit(0))
