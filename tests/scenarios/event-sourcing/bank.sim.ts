/**
 * A test fixture: accounts as an aggregate, and their balances as a projection. Each booking has its number within its
 * account, so the read model can count those that came twice, out of order, or after a gap.
 */
import {
  type Aggregate,
  type AggregateOptions,
  aggregate,
  type Projection,
  type ProjectionOptions,
  projection,
} from '../../../src/api/data.ts'
import { join } from '../../../src/api/primitives.ts'
import { type Refusal, refuse } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { Database, Transaction } from '../../../src/core/ports/transaction.ts'

/** A booking, and also the sum of all so far. */
export interface Booking {
  readonly cents: number
  readonly number: number
}

export const account: AggregateOptions<Booking, Booking> = {
  initial: { cents: 0, number: 0 },
  apply: (state, { cents }) => ({ cents: state.cents + cents, number: state.number + 1 }),
  snapshotVersion: 1,
}

export const book =
  (cents: number) =>
  (state: Booking): Booking[] | Refusal =>
    state.cents + cents < 0 ? refuse('no cover') : [{ cents, number: state.number + 1 }]

export function addToBalance(
  tx: unknown,
  { cents, number }: Booking,
  key: string,
  tables: { readonly balance: string },
): unknown {
  const text = `INSERT INTO ${tables.balance} AS b VALUES (?, ?, ?, ?) ON CONFLICT (key) DO UPDATE
    SET cents = b.cents + excluded.cents, number = excluded.number,
      wrong = b.wrong + abs(excluded.number - b.number - 1)`
  return join(tx as Transaction, function* () {
    yield { text, values: [key, cents, number, number - 1] }
  })
}

export function bank<Tx>(
  node: HoldfastNode,
  into: Database<Tx>,
  options: Partial<ProjectionOptions<Tx, Booking, Booking, 'balance'>> = {},
): { readonly accounts: Aggregate<Booking, Booking>; readonly balances: Projection } {
  const accounts = aggregate(node, 'account', account)
  const balance = (name: string) => [
    `CREATE TABLE ${name} (key TEXT PRIMARY KEY, cents INT, number INT, wrong INT)`,
    `CREATE INDEX ${name}_cents ON ${name} (cents)`,
  ]
  const defaults = { from: accounts, into, tables: { balance }, apply: addToBalance }
  return { accounts, balances: projection(node, 'balances', { ...defaults, ...options }) }
}
