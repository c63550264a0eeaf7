/**
 * A fixture: an application that leaves messages, sagas, webhooks and outbox rows in its store, and then stops.
 */
import { createServer } from 'node:http'
import { vi } from 'vitest'
import { outbox, queue, webhook } from '../../../src/api/messaging.ts'
import { branch, saga, tcc } from '../../../src/api/transactions.ts'
import { type HoldfastNode, refuse } from '../../../src/index.ts'

export const longName =
  'reconcile-payouts-with-the-bank-statement-of-the-previous-business-day-for-all-merchant-accounts'
export const longId = `tenant-7f3a9c2e-41d8-4b6f-a0c5-9e2d7b1f8a34/${'statement_2026_'.repeat(8)}final`
export const longReason = `<img src=x onerror=alert(1)> the issuer declined the card because of ${'suspected_fraud_'.repeat(8)}`

const until = (read: () => Promise<unknown>) => ({
  toBe: (value: unknown) => vi.waitUntil(async () => (await read()) === value, { timeout: 60_000 }),
})

function printLabel({ order }): never {
  throw new Error(`could not print the label of order ${order}`, {
    cause: new Error('connect ECONNREFUSED printer.internal:631'),
  })
}

export function orders(node: HoldfastNode, faults = { isStockClosed: true }) {
  let charges = 0
  const retry = { baseMs: 20, capMs: 40, parkAfter: 2 }
  return saga(node, 'place-order', { version: 3 })
    .step('reserve-stock', {
      run: () => ({ warehouse: 'north', shelf: 7 }),
      compensate({ card }) {
        if (card === 'stuck' && faults.isStockClosed)
          throw new Error('the stock service answered 503')
      },
      retry,
    })
    .step('charge-card', {
      run({ card }) {
        if (card === 'flaky' && ++charges < 3) throw new Error('the payment provider timed out')
        return card === 'good' ? { charge: 'ch_1' } : refuse(longReason)
      },
      compensate() {},
      retry,
    })
    .step('ship', { run() {}, compensate() {} })
}

async function leaveMessages(node: HoldfastNode): Promise<void> {
  const [labels, payouts] = [queue(node, 'labels'), queue(node, longName)]
  const consumers = [
    labels.consume(printLabel, { concurrency: 20, attemptsMax: 1 }),
    payouts.consume(() => refuse(longReason), { concurrency: 1 }),
  ]
  await node.start()
  await labels.sendAll(
    Array.from({ length: 120 }, (_, order) => ({
      payload: { order, sku: 'sea-salt' },
      id: `label-${order}`,
    })),
  )
  await payouts.send({ text: longReason }, { id: longId })
  await until(async () => (await labels.stats()).dead + (await payouts.stats()).dead).toBe(121)
  await Promise.all(consumers.map((consumer) => consumer.stop()))
  await labels.send({ order: 500 }, { id: 'label-500' })
  await labels.send({ order: 501 }, { id: 'label-501', delayMs: 86_400_000 })
}

/** @param hasDatabase whether the engine can hold an outbox. */
export async function leaveMessaging(node: HoldfastNode, hasDatabase: boolean): Promise<void> {
  const partner = createServer((request, response) =>
    response.writeHead(Number(request.url?.slice(1))).end(),
  )
  await new Promise<void>((resolve) => partner.listen(0, '127.0.0.1', resolve))
  const host = `127.0.0.1:${partner.address().port}`
  const shipped = webhook(node, 'order-shipped', {
    secrets: [`whsec_${'A'.repeat(32)}`],
    allow: [host],
  })
  const order = orders(node)
  if (hasDatabase) outbox(node, 'events')
  await leaveMessages(node)

  await order.run({ card: 'flaky', cents: 12_900 }, { id: 'order-42' })
  await order.begin({ card: 'stuck' }, { id: longId })
  await Promise.all(
    Array.from({ length: 60 }, (_, at) => order.run({ card: 'good' }, { id: `order-${100 + at}` })),
  )
  await until(async () => (await order.find(longId))?.status).toBe('parked')

  for (const status of [204, 410, 503]) {
    await shipped.send(
      { order: status },
      { to: `http://${host}/${status}`, id: `shipped-${status}` },
    )
    await until(async () => (await shipped.find(`shipped-${status}`))?.answer).toBe(status)
  }
  await node.stop()
  partner.close()
}

/** As an application's transactions and a relay would have left them. */
export async function leaveOutboxRows(node: HoldfastNode): Promise<void> {
  const database = await node.port('database')
  const message = JSON.stringify({ payload: { order: 7 }, options: { key: 'customer-3' } })
  for (const [suffix, id, reason] of [
    ['', 'event-7', null],
    ['.dead', longId, longReason],
  ]) {
    await database.run({
      text: 'INSERT INTO holdfast_outbox (outbox, target, id, message, at, reason) VALUES (?, ?, ?, ?, ?, ?)',
      values: [
        `${node.namespace}/events${suffix}`,
        'queue/labels',
        id,
        message,
        Date.now() - 600_000,
        reason,
      ],
    })
  }
}

/** Leaves a committed TCC whose step `pay` keeps failing to confirm. */
export async function leaveFailingCheckout(node: HoldfastNode): Promise<void> {
  let failures = 0
  function fail(): never {
    failures += 1
    throw new Error('billing is down')
  }
  const checkout = tcc(node, 'checkout', { version: 1 })
    .step('stock', { try() {}, confirm() {}, cancel() {} })
    .step('pay', { try() {}, confirm: fail, cancel() {} })
  await node.start()
  await checkout.begin({}, { id: 'order-7' })
  await until(async () => failures > 3).toBe(true)
  await node.stop()
}

/**
 * Leaves an old try and a prepared XA branch, beside a confirmed try and the action of a saga, which are no orphans.
 * @returns a function that ends the XA branch and stops the node.
 */
export async function leaveOrphans(node: HoldfastNode, database): Promise<() => Promise<void>> {
  const reserve = branch(node, 'reserve', { database, try() {}, confirm() {}, cancel() {} })
  const ship = branch(node, 'ship', { database, run() {}, compensate() {} })
  const charge = branch(node, 'charge', { database, prepare() {} })
  await node.start()
  const call = (to, protocol: string, operation: string, gid: string) =>
    to.rpc({ protocol, operation, gid, branchId: '01', input: null, timeoutMs: 60_000 })
  for (const gid of ['lost', 'ended']) await call(reserve, 'tcc', 'try', gid)
  await call(reserve, 'tcc', 'confirm', 'ended')
  await call(ship, 'saga', 'action', 'shipped')
  await call(charge, 'xa', 'action', 'lost')
  const text = 'UPDATE holdfast_effects SET at_ms = at_ms - 600000'
  await (await node.port('database')).run({ text, values: [] })
  return () => call(charge, 'xa', 'rollback', 'lost').then(() => node.stop())
}
