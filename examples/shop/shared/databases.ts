/**
 * Which database holds what: each service writes its own and no other.
 */
import type { HoldfastNode } from 'holdfast'
import { sqliteDatabase } from 'holdfast/drivers/sqlite'
import type { SqlDatabase } from 'holdfast/ports'
import { ledgerTables } from '../account/ledger.ts'
import type { OrderQueries } from '../gateway/invariants.ts'
import { stockTables } from '../inventory/stock.ts'
import { letterTables } from '../order/letters.ts'
import { bookTables, receiptTables } from '../order/orders-table.ts'
import { paymentTables } from '../payment/payments.ts'

/** One script per release that changed something: never edited, only added to. */
export const migrations = {
  order: [bookTables + letterTables, receiptTables],
  inventory: [stockTables],
  account: [ledgerTables],
  payment: [paymentTables],
} as const

export type Owner = keyof typeof migrations

export interface DatabasePlace {
  readonly dataFolder: string
  /** Where the tables are, if not in files. */
  readonly openTables?: (owner: Owner) => Promise<SqlDatabase>
  /** The tables of the order service, if they are sharded. */
  readonly shardedOrders?: SqlDatabase & OrderQueries
}

export function openDatabase(
  node: HoldfastNode,
  owner: Owner,
  { dataFolder, openTables, shardedOrders }: DatabasePlace,
): Promise<SqlDatabase> {
  if (owner === 'order' && shardedOrders !== undefined) return Promise.resolve(shardedOrders)
  if (openTables !== undefined) return openTables(owner)
  return sqliteDatabase(node, {
    path: `${dataFolder}/${owner}.db`,
    migrations: migrations[owner],
  })
}
