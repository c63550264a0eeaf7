/** A wholesale order as a workflow. Its steps only take time, so it touches neither the shop's stock nor its money. */
import { randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type HoldfastNode, refuse } from 'holdfast'
import { counter } from 'holdfast/coordination'
import { type Workflow, workflow } from 'holdfast/jobs'
import { retention, type WholesaleJobs } from './jobs.ts'

export interface WholesaleOrder {
  readonly customer: string
  readonly boxes: number
  /** The first booking of an express courier is refused, which parks the run. */
  readonly isExpress?: boolean
}

/** A larger order waits for the signal `approved`. */
export const unapprovedBoxesMax = 40

const work = <Result>(result: Result): Promise<Result> => sleep(randomInt(200, 900), result)

export function wholesaleOrders(
  node: HoldfastNode,
  { email, invoice }: WholesaleJobs,
): Workflow<WholesaleOrder, string> {
  // Counted in the store, because another instance may get the retry.
  const bookings = counter(node, 'express-bookings')

  return workflow(node, 'wholesale-order', retention, async (order: WholesaleOrder, flow) => {
    const { customer, boxes, isExpress } = order
    const tags = { customer }
    await flow.step('reserve-stock', () => work({ boxes }), { compensate: () => work(null) })
    if (boxes > unapprovedBoxesMax) {
      const approval = await flow.waitForSignal('approved', { timeoutMs: 3 * 86_400_000 })
      if (approval === undefined) return refuse('not approved in time')
    }
    await flow.step('charge', () => work({ cents: boxes * 2_400 }), { pivot: true })
    const pages = 2 + Math.floor(boxes / 20)
    const file = await flow.run('invoice', invoice, { orderId: flow.id, pages }, { tags })
    await flow.step('book-courier', async () =>
      isExpress && (await bookings.add(flow.id, 1)) === 1n
        ? refuse('no express courier is available')
        : work({ parcels: boxes }),
    )
    await flow.sleep('in-transit', 20_000)
    const delivered = { to: `orders@${customer}.example`, template: 'delivered' }
    await flow.run('notify', email, delivered, { tags })
    return file
  })
}
