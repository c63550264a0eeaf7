/**
 * The payment service's own record: how the payment of each order ended, and what is on each gift card.
 */

import type { SqlStatement } from 'holdfast/runtime'
import type { Payment } from '../shared/contracts.ts'
import type { Retained } from '../shared/retention.ts'
import type { Wallets } from '../shared/transfer-legs.ts'

export const paymentTables = `
  CREATE TABLE payment (
    order_id TEXT PRIMARY KEY,
    user_id TEXT NOT NULL,
    amount_cents INTEGER NOT NULL,
    state TEXT NOT NULL CHECK (state IN ('declined', 'cancelled', 'captured'))
  ) STRICT, WITHOUT ROWID;`

export const paymentRows = {
  table: 'payment',
  // Payments without a time are older than the outbox.
  sums: { cents: `CASE WHEN state = 'captured' AND at_ms IS NOT NULL THEN amount_cents END` },
} satisfies Retained

export const cardTables = `
  CREATE TABLE card (
    code TEXT PRIMARY KEY,
    balance_cents INTEGER NOT NULL CHECK (balance_cents >= 0)
  ) STRICT, WITHOUT ROWID;`

export const cards: Wallets = { table: 'card', key: 'code', opens: true }

/** A payment that has ended one way stays there: a repeat is refused, with all else in its batch. */
export function end(
  { orderId, userId, amountCents }: Payment,
  state: 'declined' | 'cancelled' | 'captured',
  nowMs: number,
): SqlStatement[] {
  const sql = `INSERT INTO payment (order_id, user_id, amount_cents, state, at_ms)
               VALUES (?1, ?2, ?3, ?4, ?5) ON CONFLICT DO NOTHING`
  return [{ sql, parameters: [orderId, userId, amountCents, state, Math.round(nowMs)], expect: 1 }]
}
