/**
 * The saga of an order. `reserve` and `authorize` are branches in other services, which also compensate them. `fulfil` is the
 * pivot: before it everything can be undone, after it the order is carried out however long that takes.
 *
 *   version 3: open → reserve → authorize → fulfil
 *   version 4: open → reserve → authorize → fulfil → receipt
 *
 * An order ends on the version it began with. So a process that begins version 4 still knows version 3,
 * and one that knows only version 3 leaves orders of version 4 alone: they can be deployed one by one.
 */

import type { Durable, End, HoldfastNode } from 'holdfast'
import { remoteBranch, saga } from 'holdfast/transactions'
import type { PlacedOrder } from '../shared/contracts.ts'
import { localSteps, type OrderParts, paymentOf, sagaOptions, step } from './steps.ts'

export type OrderVersion = 3 | 4

/** The version on which this process begins orders: `SHOP_ORDER_VERSION=4`. */
export function orderVersion(asked: string | undefined): OrderVersion {
  if (asked === undefined || asked === '3') return 3
  if (asked === '4') return 4
  throw new Error(`SHOP_ORDER_VERSION is "${asked}"; expected 3 or 4`)
}

export type PlaceOrder = Durable<PlacedOrder, End<unknown>>

export function placeOrder(
  node: HoldfastNode,
  parts: OrderParts,
  version: OrderVersion,
): PlaceOrder {
  const name = 'place-order'
  const { receipt } = localSteps(node, parts)
  const first = fulfilled(node, parts, name, 3)
  return version === 3 ? first : fulfilled(node, parts, name, 4).step('receipt', receipt)
}

export function fulfilled(
  node: HoldfastNode,
  parts: OrderParts,
  name: string,
  version: OrderVersion,
) {
  const { inventory, payment, retention } = parts
  const { open, fulfil } = localSteps(node, parts)
  // During a rollout, the key keeps a customer on one release.
  const reserve: typeof inventory.reserve = (call, options) =>
    inventory.reserve(call, { ...options, key: call.input.userId })
  // A `branch` remembers its refusal, so a refused step needs no compensation.
  const branchStep = { ...step, refusalIsFinal: true }
  return saga<PlacedOrder>(node, name, { version, ...sagaOptions, ...retention })
    .step('open', open)
    .step('reserve', { ...branchStep, remote: remoteBranch(reserve) })
    .step('authorize', { ...branchStep, input: paymentOf, remote: remoteBranch(payment.authorize) })
    .step('fulfil', fulfil)
}
