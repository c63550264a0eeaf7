/**
 * The steps of an order that run in the order service itself.
 */
import type { HoldfastNode } from 'holdfast'
import { OutcomeUnknownError, type SqlDatabase } from 'holdfast/ports'
import type { Client } from 'holdfast/services'
import { totalCents } from '../shared/catalog.ts'
import type { inventory, Payment, PlacedOrder, payment } from '../shared/contracts.ts'
import type { Retention } from '../shared/retention.ts'
import { confirm, open, receipt, reject } from './orders-table.ts'

export interface OrderParts {
  readonly database: SqlDatabase
  readonly inventory: Client<(typeof inventory)['procedures']>
  readonly payment: Client<(typeof payment)['procedures']>
  readonly retention: Retention
  /** Tells the customer that the order was turned down. */
  turnedDown(order: PlacedOrder): Promise<unknown>
}

/** One instance runs at most `concurrency` orders. If it dies, another takes them over after `ttlMs`. */
export const sagaOptions = { concurrency: 1_000, ttlMs: 4_000 } as const

/**
 * A service that is down comes back: wait for it rather than turn a customer away. Calls end by themselves before the
 * step's time is up, so they need no signal.
 */
export const step = { attemptsMax: 1_000, timeoutMs: 6_000 } as const

export function paymentOf({ orderId, userId, items }: PlacedOrder): Payment {
  return { orderId, userId, amountCents: totalCents(items) }
}

export function localSteps(
  node: HoldfastNode,
  { database, inventory, payment, turnedDown }: OrderParts,
) {
  const { wallMs } = node.runtime.clock
  return {
    open: {
      ...step,
      async run(order: PlacedOrder) {
        await database.run({ statements: open(order, wallMs()) })
      },
      async compensate(order: PlacedOrder) {
        await turnedDown(order)
        await database.run({ statements: reject(order, wallMs()) })
      },
    },
    fulfil: {
      ...step,
      pivot: true,
      async run(order: PlacedOrder) {
        const { orderId, items } = order
        const both = [
          payment.capture({ ...paymentOf(order), items }),
          inventory.sell({ orderId }, { key: order.userId }),
        ]
        const failed = (await Promise.allSettled(both)).find(({ status }) => status === 'rejected')
        if (failed !== undefined) {
          // One of the two may have happened, whatever the other says: there is only forward.
          const { reason: cause } = failed as PromiseRejectedResult
          throw new OutcomeUnknownError(`order ${orderId} is not fulfilled: ${cause}`, { cause })
        }
        // Last, so that what the book calls confirmed is paid and sold.
        await database.run({ statements: confirm(orderId) })
      },
    },
    receipt: {
      ...step,
      async run(order: PlacedOrder) {
        await database.run({ statements: receipt(order) })
      },
    },
  } as const
}
