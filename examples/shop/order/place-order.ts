/**
 * How an order is placed, step by step, with the way back for each. `fulfil` is the pivot: before it everything can be
 * undone, after it the order is carried out however long that takes.
 *
 *   version 1: reserve → authorize → fulfil
 *   version 2: reserve → authorize → fulfil → receipt
 *
 * An order ends on the version it began with. So a process that begins version 2 still knows version 1,
 * and one that knows only version 1 leaves orders of version 2 alone: they can be deployed one by one.
 */

import { type Durable, type End, type HoldfastNode, refuse } from 'holdfast'
import { OutcomeUnknownError, type SqlDatabase } from 'holdfast/ports'
import type { Client } from 'holdfast/services'
import { saga } from 'holdfast/transactions'
import { totalCents } from '../shared/catalog.ts'
import type { inventory, PlacedOrder, payment } from '../shared/contracts.ts'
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

export type OrderVersion = 1 | 2

/** The version on which this process begins orders: `SHOP_ORDER_VERSION=2`. */
export function orderVersion(asked: string | undefined): OrderVersion {
  if (asked === undefined || asked === '1') return 1
  if (asked === '2') return 2
  throw new Error(`SHOP_ORDER_VERSION is "${asked}"; expected 1 or 2`)
}

/** How long after an instance's death another goes on with its orders. */
export const takeoverMs = 4_000
/** Orders under way in one instance, at most. */
export const concurrency = 1_000
/**
 * A service that is down comes back: wait for it rather than turn a customer away. Calls end by themselves before the
 * step's time is up, so they need no signal.
 */
const step = { attemptsMax: 1_000, timeoutMs: 6_000 } as const

export type PlaceOrder = Durable<PlacedOrder, End<unknown>>

export function placeOrder(
  node: HoldfastNode,
  parts: OrderParts,
  version: OrderVersion,
): PlaceOrder {
  const first = fulfilled(node, parts, 1)
  if (version === 1) return first
  const { database } = parts
  return fulfilled(node, parts, 2).step('receipt', {
    ...step,
    run: async (order) => void (await database.run({ statements: receipt(order) })),
  })
}

export function fulfilled(
  node: HoldfastNode,
  { database, inventory, payment, retention, turnedDown }: OrderParts,
  version: OrderVersion,
  name = 'place-order',
) {
  const { wallMs } = node.runtime.clock
  const rejected = async (order: PlacedOrder): Promise<void> => {
    await turnedDown(order)
    await database.run({ statements: reject(order, wallMs()) })
  }
  const paid = ({ orderId, userId, items }: PlacedOrder) => {
    return { orderId, userId, amountCents: totalCents(items) }
  }
  const options = { version, concurrency, ttlMs: takeoverMs, ...retention }
  return saga<PlacedOrder>(node, name, options)
    .step('reserve', {
      ...step,
      run: async (order) => {
        const { orderId, items } = order
        const [answer] = await Promise.all([
          // During a rollout, the key keeps a customer on one release.
          inventory.reserve({ orderId, items }, { key: order.userId }),
          database.run({ statements: open(order, wallMs()) }),
        ])
        if (answer.decision === 'done') return null
        // What was refused has nothing to undo, so the book is closed here.
        await rejected(order)
        return refuse(answer.reason)
      },
      compensate: async (order) => {
        await inventory.release({ orderId: order.orderId }, { key: order.userId })
        await rejected(order)
      },
    })
    .step('authorize', {
      ...step,
      run: async (order) => {
        const answer = await payment.authorize(paid(order))
        return answer.decision === 'done' ? null : refuse(answer.reason)
      },
      compensate: (order) => payment.cancel(paid(order)),
    })
    .step('fulfil', {
      ...step,
      pivot: true,
      run: async (order) => {
        const { orderId, items } = order
        const both = [
          payment.capture({ ...paid(order), items }),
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
    })
}
