/**
 * Statements in a transaction of Knex, which is also that of Objection and of MikroORM 6.
 */
import type { PartStatement, PartValue } from '../../../ports/transaction.ts'
import { returnsRows } from '../../../runtime/text/sql-text.ts'
import { rowsAsObjects, toMysql2Result } from '../mysql2.ts'
import {
  type AsyncRunner,
  endedTransactionError,
  hasMethods,
  noTransactionError,
  parseDialect,
  rowsOf,
  withoutBigint,
} from '../runner.ts'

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

/** Knex puts the statement with its values, and so the payload, before the driver's message. */
function withoutStatement(error: unknown): unknown {
  if (!(error instanceof Error) || !error.message.includes(' - ')) return error
  const { message, stack } = error
  const own = message.slice(message.lastIndexOf(' - ') + ' - '.length)
  return Object.assign(error, { message: own, stack: stack?.replace(message, () => own) })
}

/** @param orm for messages. */
export function knexRunner(trx: Knex, orm = 'Knex'): AsyncRunner {
  if (trx.isTransaction !== true) {
    throw noTransactionError(
      'a Knex instance',
      'pass the trx of knex.transaction(async (trx) => …)',
    )
  }
  if (trx.isCompleted()) throw endedTransactionError(orm)
  const dialect = parseDialect(orm, trx.client.dialect)

  /** The driver's own result: `postProcessResponse` may rename the keys of what the query resolves to. */
  async function execute({ text, values }: PartStatement): Promise<unknown> {
    if (trx.isCompleted()) throw endedTransactionError(orm)
    let response: unknown
    // sqlite3 cannot bind a bigint, and Knex throws on one when it formats an error.
    const raw = trx.raw(text, dialect === 'mysql' ? values : values.map(withoutBigint))
    if (dialect === 'mysql') raw.options(rowsAsObjects)
    raw.on('query-response', (_, query) => {
      response = query.response
    })
    const mapped = await raw.then(undefined, (error: unknown) =>
      Promise.reject(withoutStatement(error)),
    )
    return response ?? mapped
  }

  return {
    dialect,
    sync: false,
    async run(statement) {
      const result = await execute(statement)
      if (dialect === 'mysql') return toMysql2Result((result as readonly unknown[])[0])
      const { rows = result, rowCount, changes } = Object(result)
      if (returnsRows(statement.text, dialect))
        return { rows: rowsOf(rows), changed: rowsOf(rows).length }
      if (dialect === 'postgres') return { rows: [], changed: rowCount ?? 0 }
      if (changes !== undefined) return { rows: [], changed: Number(changes) }
      // With sqlite3, Knex does not report what a raw statement has changed.
      if (!/^\s*(?:insert|update|delete)\b/i.test(statement.text)) return { rows: [], changed: 0 }
      const [row] = rowsOf(await execute({ text: 'SELECT changes() AS changed', values: [] }))
      return { rows: [], changed: Number(row?.changed) }
    },
  }
}
