/**
 * Statements in a client of pg and in a transaction of postgres.js.
 */
import type { PartValue } from '../../ports/transaction.ts'

import { numbered } from '../../runtime/text/sql-text.ts'
import { type AsyncRunner, hasMethods, noTransaction, rowsOf } from './contract.ts'

interface PgClient {
  query(
    text: string,
    values?: readonly PartValue[],
  ): Promise<{ rows: unknown; rowCount: number | null }>
  /** From 8.17: `I` is idle, without a transaction. */
  getTransactionStatus?(): string | null
}

export function isPg(tx: unknown): tx is PgClient {
  return hasMethods(tx, 'query') && (hasMethods(tx, 'escapeLiteral') || 'totalCount' in tx)
}

export function pgRunner(client: PgClient): AsyncRunner {
  if ('totalCount' in client) throw noTransaction('a pool of pg')
  let isChecked = false

  async function checkTransaction(): Promise<void> {
    isChecked = true
    if (client.getTransactionStatus?.() !== 'I') return
    // Its BEGIN may be on its way: what is asked now is answered after it.
    await client.query('select 1')
    if (client.getTransactionStatus() === 'I') {
      throw noTransaction('a client of pg on which no transaction is open')
    }
  }

  return {
    dialect: 'postgres',
    sync: false,
    async run({ text, values }) {
      if (!isChecked) await checkTransaction()
      const { rows, rowCount } = await client.query(numbered(text, '$'), values)
      return { rows: rowsOf(rows), changed: rowCount ?? 0 }
    },
  }
}

interface PostgresJsTransaction {
  unsafe(
    text: string,
    values: readonly PartValue[],
    options: { readonly prepare: boolean },
  ): PromiseLike<readonly unknown[] & { readonly count?: number }>
}

export function isPostgresJs(tx: unknown): tx is PostgresJsTransaction {
  return typeof tx === 'function' && hasMethods(tx, 'unsafe')
}

export function postgresJsRunner(sql: PostgresJsTransaction): AsyncRunner {
  // A connection of `reserve()` can be released, and its owner begins and commits by hand.
  if (!hasMethods(sql, 'savepoint') && !hasMethods(sql, 'release')) {
    throw noTransaction('a pool of postgres.js')
  }
  return {
    dialect: 'postgres',
    sync: false,
    async run({ text, values }) {
      // It takes a bigint only for columns whose type it was told.
      const sent = values.map((value) => (typeof value === 'bigint' ? String(value) : value))
      const found = await sql.unsafe(numbered(text, '$'), sent, { prepare: true })
      return { rows: rowsOf([...found]), changed: found.count ?? 0 }
    },
  }
}
