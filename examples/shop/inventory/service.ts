/**
 * The inventory's procedures. Each may come late, twice, or after its own undoing, and answers the same.
 */

import type { HoldfastNode } from 'holdfast'
import type { SqlDatabase } from 'holdfast/ports'
import type { Handlers } from 'holdfast/services'
import { participant } from 'holdfast/transactions'
import { type inventory, PlacedOrder } from '../shared/contracts.ts'
import { isBroken, planted } from '../shared/planted-bug.ts'
import { noteRetention, retentionOf } from '../shared/retention.ts'
import { shopBranch } from '../shared/shop-branch.ts'
import type { ShopContext } from '../shared/shop-node.ts'
import { level, release, reserve, restock, sell } from './stock.ts'

export function inventoryHandlers(
  node: HoldfastNode,
  database: SqlDatabase,
  environment: ShopContext['environment'] = {},
): Handlers<(typeof inventory)['procedures']> {
  const { wallMs } = node.runtime.clock
  const retention = retentionOf(environment)
  const reservation = shopBranch(node, 'reserve', {
    ...noteRetention(retention),
    database,
    input: PlacedOrder,
    reason: 'out-of-stock',
    run: ({ orderId, items }) => reserve(orderId, items),
    compensate: ({ orderId }) => release(orderId, wallMs()),
  })
  const sales = participant(node, 'sell', noteRetention(retention))
  const deliveries = participant(node, 'restock', noteRetention(retention))

  async function read(sku: string) {
    const { results } = await database.run({ mode: 'read', statements: [level(sku)] })
    const row = results[0]?.rows[0]
    if (row === undefined) return null
    const { available, reserved, sold } = row
    return { sku, available: Number(available), reserved: Number(reserved), sold: Number(sold) }
  }

  return {
    async reserve(call) {
      if (call.operation === 'compensate' && planted('lost-compensation', environment))
        return { status: 'done', result: undefined }
      const response = await reservation(call)
      const mayFail = call.operation === 'action' && isBroken(node.release)
      if (mayFail && node.runtime.random.fraction('broken') < 0.6) {
        throw new Error(`release ${node.release} fails after it has reserved`)
      }
      return response
    },
    async sell({ orderId }) {
      await sales.apply(database, orderId, sell(orderId, wallMs()))
      return null
    },
    level: ({ sku }) => read(sku),
    async restock({ requestId, sku, quantity }) {
      await deliveries.apply(database, requestId, restock(sku, quantity))
      const now = await read(sku)
      if (now === null) throw new Error(`${sku} vanished after it was stocked`)
      return now
    },
  }
}
