/**
 * What a service of the shop finds around it when it runs as a process: the environment, and the engines that
 * were chosen when the shop was brought up.
 */

import process from 'node:process'
import type { ServiceContext } from 'holdfast/cli'
import { enginesOf } from './engines.ts'
import type { ShopContext } from './shop-node.ts'
import { tracersOf } from './tracing.ts'

export async function onThisMachine(given: ServiceContext): Promise<ShopContext> {
  const hasMetrics = process.env.HOLDFAST_SHOP_OBSERVE?.split(',').includes('metrics')
  const context = hasMetrics ? await (await import('./metrics.ts')).withMetrics(given) : given
  // Long enough for a few elections on a busy machine: a service that lives is not to be taken for dead.
  const served = context.drivers.registry === 'cluster' ? { ttlMs: 10_000 } : {}
  const tracers = await tracersOf(context)
  const found = {
    ...context,
    ...(await enginesOf(context)),
    served,
    tracers,
    environment: process.env,
  }
  const names = process.env.SHOP_ORDER_SHARDS?.split(',')
  if (names === undefined || !['order', 'gateway'].includes(context.service)) return found
  const { shardedOrders } = await import('../order/sharded-orders.ts')
  return { ...found, shardedOrders: await shardedOrders(context, names) }
}
