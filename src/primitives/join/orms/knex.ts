/**
 * Statements in a transaction of Knex, which is also that of Objection and of MikroORM 6.
 */
import type { PartStatement, PartValue } from '../../../ports/transaction.ts'
import { returnsRows } from '../../../runtime/sqlite/sqlite.ts'
import {
  type AsyncRunner,
  dialectNamed,
  endedTransaction,
  hasMethods,
  noTransaction,
  rowsOf,
  withoutBigint,
} from '../contract.ts'
import { mysql2Answer, rowsAsObjects } from '../mysql2.ts'

interface Raw extends PromiseLike<unknown> {
  options(options: object): Raw
  on(
    event: 'query-response',
    listener: (mapped: unknown, query: { response?: unknown }) => void,
  ): Raw
}

export interface Knex {
  readonly client: { readonly dialect?: string }
  readonly isTransaction?: boolean
  isCompleted(): boolean
  raw(text: string, values: readonly PartValue[]): Raw
}

export function isKnex(tx: unknown): tx is Knex {
  return typeof tx === 'function' && hasMethods(tx, 'raw', 'transaction', 'queryBuilder')
}

/** @param orm for messages. */
export function knexRunner(trx: Knex, orm = 'Knex'): AsyncRunner {
  if (trx.isTransaction !== true) {
    throw noTransaction('a Knex instance', 'pass the trx of knex.transaction(async (trx) => …)')
  }
  if (trx.isCompleted()) throw endedTransaction(orm)
  const dialect = dialectNamed(orm, trx.client.dialect)

  /** The driver's own result: `postProcessResponse` may rename the keys of what the query resolves to. */
  async function ask({ text, values }: PartStatement): Promise<unknown> {
    if (trx.isCompleted()) throw endedTransaction(orm)
    let response: unknown
    // sqlite3 cannot bind a bigint, and Knex throws on one when it formats an error.
    const raw = trx.raw(text, dialect === 'mysql' ? values : values.map(withoutBigint))
    if (dialect === 'mysql') raw.options(rowsAsObjects)
    const mapped = await raw.on('query-response', (_, query) => {
      response = query.response
    })
    return response ?? mapped
  }

  return {
    dialect,
    sync: false,
    async run(statement) {
      const found = await ask(statement)
      if (dialect === 'mysql') return mysql2Answer((found as readonly unknown[])[0])
      const { rows = found, rowCount, changes } = Object(found)
      if (returnsRows(statement.text)) return { rows: rowsOf(rows), changed: rowsOf(rows).length }
      if (dialect === 'postgres') return { rows: [], changed: rowCount ?? 0 }
      if (changes !== undefined) return { rows: [], changed: Number(changes) }
      // With sqlite3, Knex does not report what a raw statement has changed.
      if (!/^\s*(?:insert|update|delete)\b/i.test(statement.text)) return { rows: [], changed: 0 }
      const [row] = rowsOf(await ask({ text: 'SELECT changes() AS changed', values: [] }))
      return { rows: [], changed: Number(row?.changed) }
    },
  }
}
