/**
 * The table of orders as SQL: one row per order, opened by the first step of its saga and ended by the last, or by the
 * compensation of the first, which runs when all else is undone. Each statement may be repeated, and come late.
 */

import type { SqlStatement } from 'holdfast/runtime'
import { piecesOf, totalCents } from '../shared/catalog.ts'
import type { PlacedOrder } from '../shared/contracts.ts'
import type { Retained } from '../shared/retention.ts'

export const bookTables = `
  CREATE TABLE book (
    order_id TEXT PRIMARY KEY,
    user_id TEXT NOT NULL,
    pieces INTEGER NOT NULL,
    total_cents INTEGER NOT NULL,
    state TEXT NOT NULL CHECK (state IN ('open', 'confirmed', 'rejected')),
    opened_at_ms INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX book_open ON book (opened_at_ms) WHERE state = 'open';`

/** Only the newer version of the saga writes it. */
export const receiptTables = `
  CREATE TABLE receipt (
    order_id TEXT PRIMARY KEY,
    total_cents INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;`

export const bookRows: Retained = {
  table: 'book',
  time: 'opened_at_ms',
  ended: `state <> 'open'`,
  sums: {},
  dependents: ['letter', 'receipt'],
}

export function open(order: PlacedOrder, nowMs: number): SqlStatement[] {
  return [insert(order, 'open', nowMs, 'DO NOTHING')]
}

/** Also for an order that was never opened: the book remembers that it was turned down. */
export function reject(order: PlacedOrder, nowMs: number): SqlStatement[] {
  const change = `(order_id) DO UPDATE SET state = 'rejected' WHERE book.state = 'open'`
  return [insert(order, 'rejected', nowMs, change)]
}

export function confirm(orderId: string): SqlStatement[] {
  return [
    {
      sql: `UPDATE book SET state = 'confirmed' WHERE order_id = ?1 AND state IN ('open', 'confirmed')`,
      parameters: [orderId],
      expect: 1,
    },
  ]
}

export function receipt({ orderId, items }: PlacedOrder): SqlStatement[] {
  const sql = `INSERT INTO receipt (order_id, total_cents) VALUES (?1, ?2) ON CONFLICT DO NOTHING`
  return [{ sql, parameters: [orderId, totalCents(items)] }]
}

function insert(
  { orderId, userId, items }: PlacedOrder,
  state: 'open' | 'rejected',
  nowMs: number,
  onConflict: string,
): SqlStatement {
  return {
    sql: `INSERT INTO book (order_id, user_id, pieces, total_cents, state, opened_at_ms)
          VALUES (?1, ?2, ?3, ?4, '${state}', ?5) ON CONFLICT ${onConflict}`,
    parameters: [orderId, userId, piecesOf(items), totalCents(items), Math.round(nowMs)],
  }
}
