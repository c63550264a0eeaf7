/**
 * The branch of a TCC transfer, for accounts and for gift cards alike. Money that leaves a wallet is taken at the try,
 * and money that comes is added at the confirm. So nobody can spend what may still be cancelled.
 */
import type { HoldfastNode } from 'holdfast'
import type { SqlDatabase } from 'holdfast/ports'
import type { SqlStatement } from 'holdfast/runtime'
import { Leg } from './contracts.ts'
import { noteRetention, purging, type Retained, type Retention } from './retention.ts'
import { type BranchMethod, shopBranch } from './shop-branch.ts'

/** A table with the column `balance_cents`. */
export interface Wallets {
  readonly table: string
  readonly key: string
  /** Does money for an unknown wallet open it? */
  readonly opens: boolean
}

export const legTables = ({ table }: Wallets): string => `
  CREATE TABLE ${table}_leg (
    id TEXT PRIMARY KEY,
    cents INTEGER NOT NULL,
    tried_at_ms INTEGER NOT NULL,
    at_ms INTEGER -- of the confirm
  ) STRICT, WITHOUT ROWID;`

export const legRows = ({ table }: Wallets): Retained<'moved' | 'gained'> => ({
  table: `${table}_leg`,
  sums: { moved: 'ABS(cents)', gained: 'CASE WHEN cents < 0 OR at_ms IS NOT NULL THEN cents END' },
})

export function legBranch(
  node: HoldfastNode,
  database: SqlDatabase,
  wallets: Wallets,
  retention: Retention,
): BranchMethod<Leg> {
  const { table, key, opens } = wallets
  purging(node, database, legRows(wallets), retention)
  const nowMs = (): number => Math.round(node.runtime.clock.wallMs())
  const add = (wallet: string, cents: number): SqlStatement => ({
    sql: `UPDATE ${table} SET balance_cents = balance_cents + ?2
          WHERE ${key} = ?1 AND balance_cents + ?2 >= 0`,
    parameters: [wallet, cents],
    expect: 1,
  })
  const open = `INSERT INTO ${table} VALUES (?1, 0) ON CONFLICT DO NOTHING`
  return shopBranch(node, `${table}-leg`, {
    ...noteRetention(retention),
    database,
    input: Leg,
    reason: `the ${table} is unknown or has too little`,
    try: ({ wallet, cents }, { id }) => [
      ...(opens ? [{ sql: open, parameters: [wallet] }] : []),
      add(wallet, Math.min(cents, 0)),
      {
        sql: `INSERT INTO ${table}_leg VALUES (?1, ?2, ?3, NULL)`,
        parameters: [id, cents, nowMs()],
      },
    ],
    confirm: ({ wallet, cents }, { id }) => [
      add(wallet, Math.max(cents, 0)),
      { sql: `UPDATE ${table}_leg SET at_ms = ?2 WHERE id = ?1`, parameters: [id, nowMs()] },
    ],
    cancel: ({ wallet, cents }, { id }) => [
      add(wallet, Math.max(-cents, 0)),
      { sql: `DELETE FROM ${table}_leg WHERE id = ?1`, parameters: [id] },
    ],
  })
}
