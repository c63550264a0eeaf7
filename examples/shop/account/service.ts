/**
 * The accounts' procedures. Each may come late, twice, or after its own undoing, and answers the same.
 */

import type { HoldfastNode } from 'holdfast'
import type { SqlDatabase } from 'holdfast/ports'
import type { Handlers } from 'holdfast/services'
import { participant } from 'holdfast/transactions'
import { type account, Payment } from '../shared/contracts.ts'
import { noteRetention, retentionOf } from '../shared/retention.ts'
import { shopBranch } from '../shared/shop-branch.ts'
import type { ShopContext } from '../shared/shop-node.ts'
import { legBranch } from '../shared/transfer-legs.ts'
import { accounts, balance, capture, deposit, hold, release } from './ledger.ts'
import { cancelRefund, payRefund, reserveRefund } from './refunds.ts'

export function accountHandlers(
  node: HoldfastNode,
  database: SqlDatabase,
  environment: ShopContext['environment'] = {},
): Handlers<(typeof account)['procedures']> {
  const { wallMs } = node.runtime.clock
  const retention = retentionOf(environment)
  const captures = participant(node, 'capture', noteRetention(retention))
  const deposits = participant(node, 'deposit', noteRetention(retention))

  async function read(userId: string) {
    const { results } = await database.run({ mode: 'read', statements: [balance(userId)] })
    const row = results[0]?.rows[0]
    if (row === undefined) return null
    return { userId, balanceCents: Number(row.balance_cents), heldCents: Number(row.held_cents) }
  }

  return {
    transfer: legBranch(node, database, accounts, retention),
    hold: shopBranch(node, 'hold', {
      ...noteRetention(retention),
      database,
      input: Payment,
      reason: 'insufficient-funds',
      run: ({ orderId, userId, amountCents }) => hold(orderId, userId, amountCents),
      compensate: ({ orderId }) => release(orderId, wallMs()),
    }),
    async capture({ orderId }) {
      await captures.apply(database, orderId, capture(orderId, wallMs()))
      return null
    },
    async reserveRefund({ id, orderId }) {
      const nowMs = Math.round(wallMs())
      const sinceMs = nowMs - (retention.retainMs ?? nowMs)
      const statements = reserveRefund(id, orderId, nowMs, sinceMs)
      const row = (await database.run({ statements })).results.at(-1)?.rows[0]
      return row === undefined ? null : Number(row.cents)
    },
    async cancelRefund({ id }) {
      await database.run({ statements: cancelRefund(id, Math.round(wallMs())) })
      return null
    },
    async payRefund({ id }) {
      await database.run({ statements: payRefund(id, Math.round(wallMs())) })
      return null
    },
    balance: ({ userId }) => read(userId),
    async deposit({ requestId, userId, amountCents }) {
      await deposits.apply(database, requestId, deposit(userId, amountCents))
      const now = await read(userId)
      if (now === null) throw new Error(`account ${userId} vanished after a deposit`)
      return now
    },
  }
}
