/**
 * Two incidents to practise on in the console: a dead letter, and an order that is stuck after its pivot. Each fault is over
 * by the time an operator sees it, so putting the message back or retrying the step resolves it. An operator can also take
 * the printer offline under Settings; labels are then dead letters until it is back.
 */
import { type HoldfastNode, refuse } from 'holdfast'
import { configuration, counter } from 'holdfast/coordination'
import { queue } from 'holdfast/messaging'
import { type ServeOptions, serve } from 'holdfast/services'
import { incidents, type PlacedOrder } from '../shared/contracts.ts'
import { fulfilled } from './place-order.ts'
import type { OrderParts } from './steps.ts'

const printAttemptsMax = 2

export function serveIncidents(node: HoldfastNode, parts: OrderParts, served: ServeOptions): void {
  // Counted in the store, because another instance may get the next attempt.
  const attempts = counter(node, 'incident-attempts')

  const printer = configuration(node, 'label-printer', { initial: { online: true } })
  const labels = queue<{ readonly parcelId: string }>(node, 'parcel-labels', parts.retention)
  labels.consume(
    async ({ parcelId }) => {
      if (!printer.current().online) throw refuse('the label printer is offline')
      const attempt = await attempts.add(parcelId, 1)
      if (attempt <= printAttemptsMax) throw new Error('the label printer is jammed')
    },
    { concurrency: 1, attemptsMax: printAttemptsMax },
  )

  // The order is paid and sold before this step, so the invariants hold whatever the operator chooses.
  const bookCourier = {
    run: async ({ orderId }: PlacedOrder) =>
      (await attempts.add(orderId, 1)) === 1n ? refuse('no courier is available') : 'booked',
  }
  const expressOrder = fulfilled(node, parts, 'express-order', 3).step('book-courier', bookCourier)

  serve(
    node,
    incidents,
    {
      async deadLetter({ parcelId }) {
        await labels.send({ parcelId }, { id: parcelId })
        return null
      },
      async stuckOrder(order) {
        await expressOrder.begin(order, { id: order.orderId })
        return null
      },
    },
    served,
  )
}
