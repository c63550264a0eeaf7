/**
 * Statements in a transaction of Prisma 8, whose client shares no method with that of earlier versions.
 */

import { hasErrorCode } from '../../../errors/client-error.ts'
import type { PartStatement, PartValue, SqlDialect } from '../../../ports/transaction.ts'
import { splitSql } from '../../../runtime/text/sql-lexer.ts'
import { returnsRows } from '../../../runtime/text/sql-text.ts'
import {
  type AsyncRunner,
  endedTransactionError,
  hasMethods,
  noTransactionError,
  parseDialect,
  rowsOf,
} from '../runner.ts'

interface Plan {
  readonly meta: { readonly target: string }
}

/** The client, or a transaction. */
export interface Prisma8 {
  /** Only in a transaction. */
  readonly invalidated?: boolean
  readonly raw: {
    sql(strings: readonly string[], ...values: PartValue[]): { affectedCount(): { build(): Plan } }
  }
  query(plan: Plan): PromiseLike<unknown>
  execute(plan: Plan): PromiseLike<{ readonly affectedRows: number }>
}

export function isPrisma8(tx: unknown): tx is Prisma8 {
  return (
    hasMethods(tx, 'query', 'execute', 'transaction') && hasMethods(Reflect.get(tx, 'raw'), 'sql')
  )
}

export const prisma8Dialect = (client: Prisma8): SqlDialect =>
  parseDialect('Prisma', client.raw.sql(['SELECT 1']).affectedCount().build().meta.target)

export function prisma8Runner(tx: Prisma8): AsyncRunner {
  if (tx.invalidated === undefined) {
    throw noTransactionError('a client of Prisma', 'pass the tx of db.transaction(async (tx) => …)')
  }
  if (tx.invalidated) throw endedTransactionError('Prisma')
  const dialect = prisma8Dialect(tx)
  return {
    dialect,
    sync: false,
    async run(statement) {
      try {
        const plan = buildPlan(tx, statement)
        if (!returnsRows(statement.text, dialect))
          return { rows: [], changed: (await tx.execute(plan)).affectedRows }
        const rows = rowsOf(await tx.query(plan))
        return { rows, changed: rows.length }
      } catch (error) {
        const hasEnded = hasErrorCode(error, /^RUNTIME\.TRANSACTION_CLOSED$/)
        throw hasEnded ? endedTransactionError('Prisma', error) : error
      }
    },
  }
}

/** A plan that declares no columns gives its rows undecoded. Prisma cannot bind `null`, so that goes into the text. */
function buildPlan(client: Prisma8, { text, values }: PartStatement): Plan {
  const [first = '', ...rest] = splitSql(text, prisma8Dialect(client), '?').map((part) => part.text)
  const strings = [first]
  for (const [index, part] of rest.entries()) {
    strings.push(values[index] === null ? `${strings.pop()}NULL${part}` : part)
  }
  const bound = values.filter((value) => value !== null)
  return client.raw
    .sql(strings, ...bound)
    .affectedCount()
    .build()
}
