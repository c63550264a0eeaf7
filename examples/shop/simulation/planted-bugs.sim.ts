/**
 * Bugs that shops have had, each put in place of the part that is right. The judges must find them.
 */
import { type Runtime, sleep } from 'holdfast/runtime'
import { capture, hold, release } from '../account/ledger.ts'
import { accountHandlers } from '../account/service.ts'
import { shopApi } from '../gateway/shop-api.ts'
import { inventoryHandlers } from '../inventory/service.ts'
import { reserve, release as unreserve } from '../inventory/stock.ts'
import type { ShopVariant } from './scenario.ts'

const done = { status: 'done', result: undefined } as const

export interface Planted extends ShopVariant {
  /** The verdict of whoever notices. */
  readonly verdict: RegExp
}

export const planted: Readonly<Record<string, Planted>> = {
  'what was reserved is not given back': {
    verdict: /ended-orders-whole/,
    environment: { HOLDFAST_SHOP_BUG: 'lost-compensation' },
  },

  'a rejected refund keeps its reservation': {
    verdict: /refunds-match-orders/,
    account: () => (node, database) => ({
      ...accountHandlers(node, database),
      cancelRefund: () => null,
    }),
  },

  'a reservation that comes after its release is accepted': {
    verdict: /ended-orders-whole|customers say otherwise/,
    inventory: () => (node, database, environment) => ({
      ...inventoryHandlers(node, database, environment),
      async reserve({ operation, input: { orderId, items } }) {
        if (operation === 'compensate') {
          await database.run({ statements: unreserve(orderId, 0) })
          return done
        }
        const sql = `DELETE FROM reservation WHERE order_id = ?1 AND state = 'released'`
        const held = `SELECT 1 FROM reservation WHERE order_id = ?1`
        const { results } = await database.run({
          statements: [
            { sql, parameters: [orderId] },
            { sql: held, parameters: [orderId] },
          ],
        })
        if (results[1]?.rows.length) return done
        const { refusedAt } = await database.run({ statements: reserve(orderId, items) })
        return refusedAt === undefined ? done : { status: 'refused', reason: 'out-of-stock' }
      },
    }),
  },

  'money is held for an order that was given up': {
    verdict: /ended-orders-whole|customers say otherwise/,
    account: () => (node, database) => ({
      ...accountHandlers(node, database),
      async hold({ operation, input: { orderId, userId, amountCents } }) {
        if (operation === 'compensate') {
          await database.run({ statements: release(orderId, 0) })
          return done
        }
        const sql = `DELETE FROM hold WHERE order_id = ?1 AND state = 'released'`
        await database.run({ statements: [{ sql, parameters: [orderId] }] })
        const known = `SELECT 1 FROM hold WHERE order_id = ?1`
        const { results } = await database.run({
          statements: [{ sql: known, parameters: [orderId] }],
        })
        if (results[0]?.rows.length) return done
        const { refusedAt } = await database.run({ statements: hold(orderId, userId, amountCents) })
        return refusedAt === undefined ? done : { status: 'refused', reason: 'insufficient-funds' }
      },
    }),
  },

  'an order is accepted before its saga is born': {
    verdict: /no-progress/,
    api: (runtime) => (parts) => {
      const { place, read } = parts.order
      const order: typeof parts.order = {
        ...parts.order,
        async place(placed, options) {
          void sendSoon(runtime, () => place(placed, options))
          return { answer: 'accepted' }
        },
        async read(asked, options) {
          const { orderId } = asked
          return (await read(asked, options)) ?? { orderId, status: 'pending', steps: [] }
        },
      }
      return shopApi({ ...parts, order })
    },
  },

  'the id of an order does not follow from its key': {
    verdict: /customers say otherwise|two orders for one key/,
    api: () => (parts) => shopApi({ ...parts, hash: parts.newId }),
  },

  'a gift card is loaded with money that no account gave': {
    verdict: /gift-cards-balance/,
    account: () => (node, database) => ({
      ...accountHandlers(node, database),
      transfer: () => done,
    }),
  },

  'money is captured as often as it is asked for': {
    verdict: /money-conserved/,
    account: () => (node, database) => ({
      ...accountHandlers(node, database),
      async capture({ orderId }) {
        const again = `UPDATE account SET balance_cents = balance_cents - hold.amount_cents
                       FROM hold WHERE order_id = ?1 AND state = 'captured'
                         AND account.user_id = hold.user_id`
        await database.run({
          statements: [{ sql: again, parameters: [orderId] }, ...capture(orderId, 0)],
        })
        return null
      },
    }),
  },
}

/** In batches, which is faster. */
async function sendSoon(runtime: Runtime, send: () => Promise<unknown>): Promise<void> {
  await sleep(runtime.timers, 5_000)
  await send().catch(() => {})
}
