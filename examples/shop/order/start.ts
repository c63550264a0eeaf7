/**
 * One instance of the order service, wherever it runs: takes orders in and sees each through.
 */

import type { HoldfastNode } from 'holdfast'
import { client, serve } from 'holdfast/services'
import { inventory, order, payment } from '../shared/contracts.ts'
import { openDatabase } from '../shared/databases.ts'
import { purging, retentionOf } from '../shared/retention.ts'
import { callOptions, type ShopContext, shopNode } from '../shared/shop-node.ts'
import type { serveIncidents } from './incidents.ts'
import { intake } from './intake.ts'
import { letters } from './letters.ts'
import { bookRows } from './orders-table.ts'
import { orderVersion, placeOrder } from './place-order.ts'
import { sagaOptions } from './steps.ts'

/** @param addIncidents not in the simulator, which has no operator. */
export async function startOrder(
  context: ShopContext,
  addIncidents?: typeof serveIncidents,
): Promise<HoldfastNode> {
  const { environment = {} } = context
  const version = orderVersion(environment.SHOP_ORDER_VERSION)
  const node = shopNode(context, { recordsOf: 'order' })
  const database = await openDatabase(node, 'order', context)
  const retention = retentionOf(environment)
  if (context.shardedOrders === undefined) purging(node, database, bookRows, retention)
  const parts = {
    retention,
    database,
    inventory: client(node, inventory, callOptions),
    payment: client(node, payment, callOptions),
    turnedDown: letters(node, database, retention),
  }
  const place = placeOrder(node, parts, version)
  // So many may be under way; then customers are asked to come back. `SHOP_WAITING_MAX=5` tries it.
  const underWayMax = Number(environment.SHOP_WAITING_MAX ?? sagaOptions.concurrency)
  // Customers wait here for the end of their orders, so there are many calls at a time.
  const served = { ...context.served, concurrency: 10_000 }
  serve(node, order, intake(node, place, database, { underWayMax }), served)
  addIncidents?.(node, parts, context.served ?? {})
  await node.start()
  return node
}
