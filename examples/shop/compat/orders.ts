/**
 * The order saga of release 0.4, in its versions 1 and 2. No order begins on them, but those in an older data folder end on them.
 */
import { type HoldfastNode, isRefusal } from 'holdfast'
import { saga } from 'holdfast/transactions'
import { localSteps, type OrderParts, paymentOf, sagaOptions, step } from '../order/steps.ts'
import type { PlacedOrder } from '../shared/contracts.ts'
import { callLegacy } from './branches.ts'

export function legacyOrder(node: HoldfastNode, parts: OrderParts, name: string, version: 1 | 2) {
  const { inventory, payment, retention } = parts
  const { open, fulfil } = localSteps(node, parts)
  return saga<PlacedOrder>(node, name, { version, ...sagaOptions, ...retention })
    .step('reserve', {
      ...step,
      async run(order) {
        await open.run(order)
        await callLegacy(inventory.reserve, 'action', order.orderId, order).catch(async (error) => {
          // A refused step is not compensated.
          if (isRefusal(error)) await open.compensate(order)
          throw error
        })
      },
      async compensate(order) {
        await callLegacy(inventory.reserve, 'compensate', order.orderId, order)
        await open.compensate(order)
      },
    })
    .step('authorize', {
      ...step,
      run: (order) => callLegacy(payment.authorize, 'action', order.orderId, paymentOf(order)),
      compensate: (order) =>
        callLegacy(payment.authorize, 'compensate', order.orderId, paymentOf(order)),
    })
    .step('fulfil', fulfil)
}
