/**
 * The payment service passes the calls of an order's saga on to the branch of the accounts, and notes how each payment ended.
 * One that is under way needs no note, because the saga repeats its call until it has a response. A captured payment and the
 * message about its sale are one write, by an outbox.
 */
import type { HoldfastNode } from 'holdfast'
import { outbox } from 'holdfast/messaging'
import type { SqlDatabase } from 'holdfast/ports'
import type { Client, Handlers } from 'holdfast/services'
import type { account, payment } from '../shared/contracts.ts'
import type { Retention } from '../shared/retention.ts'
import { legBranch } from '../shared/transfer-legs.ts'
import { cards, end } from './payments.ts'
import { salesQueue } from './sales.ts'

export function paymentHandlers(
  node: HoldfastNode,
  database: SqlDatabase,
  accounts: Client<(typeof account)['procedures']>,
  retention: Retention,
): Handlers<(typeof payment)['procedures']> {
  const { wallMs } = node.runtime.clock
  const sales = salesQueue(node)
  const news = outbox(node, 'sales', { database, everyMs: 500 })
  return {
    transfer: legBranch(node, database, cards, retention),
    async authorize(call) {
      const response = await accounts.hold(call)
      const isCancelled = call.operation === 'compensate'
      if (isCancelled || response.status === 'refused') {
        const state = isCancelled ? 'cancelled' : 'declined'
        await database.run({ statements: end(call.input, state, wallMs()) })
      }
      return response
    },
    async capture(payment) {
      await accounts.capture({ orderId: payment.orderId })
      const sale = { ...payment, atMs: Math.round(wallMs()) }
      await news.sendWith(end(payment, 'captured', sale.atMs), sales, sale, { id: sale.orderId })
      return null
    },
  }
}
