import { holdfast } from 'holdfast'
import { sleep } from 'holdfast/runtime'
import { simulate } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { rowsOf } from '../../../examples/shop/audit/books.ts'
import { invariants } from '../../../examples/shop/audit/invariants.ts'
import { openBooks } from '../../../examples/shop/shared/databases.ts'
import { frontClient } from '../../../examples/shop/simulation/gateway-calls.ts'
import {
  dataFolder,
  gateways,
  openShop,
  plainHash,
} from '../../../examples/shop/simulation/scenario.ts'

it('after the retention an order is forgotten everywhere, and its cents still count', async () => {
  let hasEnded = false
  const { failures } = await simulate(
    { seeds: 1, faults: [], durationMs: 3_000, livenessMs: 200_000 },
    (world) => {
      openShop(world, { variant: { environment: { SHOP_RETAIN_MS: '90000' } } })
      world.afterHealing(
        'purged',
        async (runtime) => {
          const node = holdfast({ namespace: 'customers', runtime })
          await sleep(runtime.timers, 3_000)
          const front = frontClient(node, Object.values(gateways))
          const books = await openBooks(node, { dataFolder })
          const { orders, stock, ledger, payments, office } = books
          const tables = {
            book: orders,
            letter: orders,
            reservation: stock,
            hold: ledger,
            account_leg: ledger,
            refund: ledger,
            payment: payments,
            card_leg: payments,
            sale: office,
            card_attempt: office,
          }
          const counts = () =>
            Promise.all(
              Object.entries(tables).map(
                async ([table, database]) =>
                  (await rowsOf(database, `SELECT 1 FROM ${table}`)).length,
              ),
            )
          const sums = async () =>
            (await invariants(books, runtime.clock.wallMs())).filter(
              ({ name }) => name !== 'ended-orders-whole',
            )
          for (const userId of ['u1', 'nobody']) {
            const placed = await front.place({
              key: userId,
              asked: { userId, items: [{ sku: 'sku-001', quantity: 2 }] },
            })
            await sleep(runtime.timers, 1_000)
            const { refundId } = await front.refund({ orderId: placed.orderId, key: userId })
            await front.decide({ refundId, approved: true })
          }
          await front.gift({
            key: 'g',
            asked: { action: 'load', userId: 'u1', code: 'c', amountCents: 5 },
          })
          await sleep(runtime.timers, 80_000)
          expect(await counts()).not.toContain(0)
          const before = await sums()
          const orderId = String((await rowsOf(orders, 'SELECT order_id FROM book'))[0]?.order_id)
          await sleep(runtime.timers, 20_000)
          expect(new Set(await counts())).toEqual(new Set([0]))
          expect(await sums()).toEqual(before)
          expect(await front.read({ orderId })).toBeNull()
          hasEnded = true
        },
        { machine: 'shop' },
      )
    },
  )
  expect([failures, hasEnded]).toEqual([[], true])
})

it('a key that is repeated after its saga has expired changes nothing', async () => {
  let hasEnded = false
  const { failures } = await simulate(
    { seeds: 1, faults: [], durationMs: 3_000, livenessMs: 200_000 },
    (world) => {
      openShop(world, {})
      world.afterHealing(
        'repeated',
        async (runtime) => {
          const node = holdfast({ namespace: 'customers', runtime })
          await sleep(runtime.timers, 3_000)
          const front = frontClient(node, Object.values(gateways))
          const { orders, stock } = await openBooks(node, { dataFolder })
          const request = {
            key: 'k',
            asked: { userId: 'u1', items: [{ sku: 'sku-001', quantity: 2 }] },
          }
          // What is left of an order after a week.
          const sql = `INSERT INTO book VALUES (?1, 'u1', 2, 0, 'rejected', 0)`
          const parameters = [`o-${plainHash(request.key).slice(0, 24)}`]
          await orders.run({ statements: [{ sql, parameters }] })
          expect(await front.place(request)).toMatchObject({ end: { status: 'rejected' } })
          await sleep(runtime.timers, 3_000)
          expect(await rowsOf(stock, 'SELECT 1 FROM reservation')).toEqual([])
          hasEnded = true
        },
        { machine: 'shop' },
      )
    },
  )
  expect([failures, hasEnded]).toEqual([[], true])
})
