/**
 * Statements in a connection of mysql2, with promises or with callbacks.
 */
import { OutcomeUnknownError } from '../../errors/errors.ts'
import type { PartAnswer, PartStatement, PartValue } from '../../ports/transaction.ts'
import { isWatched } from '../../runtime/lifecycle/refusal-markers.ts'
import { type AsyncRunner, hasMethods, noTransactionError, rowsOf } from './runner.ts'

interface Mysql2Query {
  readonly sql: string
  readonly values: readonly PartValue[]
}
interface Mysql2Connection {
  query(query: Mysql2Query): Promise<readonly [unknown, ...unknown[]]>
  format(text: string): string
  readonly connection?: unknown
}
interface Mysql2CallbackConnection {
  promise(): Mysql2Connection
  query(query: Mysql2Query | string, done?: (error: unknown, result: unknown) => void): Command
}
interface Command {
  sql: string
  on(event: 'result' | 'error', listener: (header: Mysql2Header) => void): Command
}

/** What comes back for a statement without rows. */
interface Mysql2Header {
  readonly affectedRows?: number
  readonly serverStatus?: number
}

/** Overrides the options of the pool that change the shape of rows. */
export const rowsAsObjects = {
  rowsAsArray: false,
  nestTables: false,
  typeCast: (_: unknown, next: () => unknown): unknown => next(),
} as const

export function isMysql2(tx: unknown): tx is Mysql2Connection | Mysql2CallbackConnection {
  return hasMethods(tx, 'query', 'format')
}

export function mysql2Runner(tx: Mysql2Connection | Mysql2CallbackConnection): AsyncRunner {
  if (hasMethods(tx, 'getConnection')) throw noTransactionError('a pool of mysql2')
  const connection = 'promise' in tx ? tx.promise() : tx
  const queue = connection.connection as Mysql2CallbackConnection
  let isChecked = isWatched(tx) || !hasMethods(queue, 'promise')
  return {
    dialect: 'mysql',
    sync: false,
    async run(statement) {
      if (isChecked) return toMysql2Result((await connection.query(toQuery(statement)))[0])
      isChecked = true
      connection.format('') // throws if Holdfast has revoked the connection
      return toMysql2Result(await queryIfInTransaction(queue, statement))
    },
  }
}

const toQuery = ({ text, values }: PartStatement): Mysql2Query => ({
  sql: text,
  values,
  ...rowsAsObjects,
})

/**
 * Only the answer to a statement tells whether a transaction is open. Both statements are queued at once, so that no
 * ROLLBACK gets between them. mysql2 emits the first result before it sends the second, which can then still be replaced.
 */
function queryIfInTransaction(
  queue: Mysql2CallbackConnection,
  statement: PartStatement,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    let command: Command | undefined
    function cancel(error: unknown): void {
      if (command !== undefined) command.sql = 'DO 0'
      reject(error)
    }
    queue
      .query('DO 0')
      .on('error', cancel)
      .on('result', (header) => {
        if (!isAutocommitted(header)) return
        cancel(noTransactionError('a connection of mysql2 on which no transaction was open'))
      })
    command = queue.query(toQuery(statement), (error, result) =>
      error ? reject(error) : resolve(result),
    )
  })
}

/** SERVER_STATUS_IN_TRANS and SERVER_STATUS_AUTOCOMMIT of the protocol. */
const inTransaction = 1
const autocommit = 2

const isAutocommitted = ({ serverStatus = inTransaction }: Mysql2Header): boolean =>
  (serverStatus & (inTransaction | autocommit)) === autocommit

const autocommitMessage =
  'the server had ended the transaction, as it does after a deadlock or DDL, so a statement of Holdfast committed by itself; ' +
  'roll back after an error, and await each statement before the next'

/** Whether `toMysql2Result` threw it: the statement has succeeded, and left no transaction open. */
export const isAutocommitError = (error: unknown): boolean =>
  error instanceof OutcomeUnknownError && error.message.includes(autocommitMessage)

/** @throws {OutcomeUnknownError} the statement was a transaction of its own. */
export function toMysql2Result(result: unknown): PartAnswer {
  if (Array.isArray(result)) return { rows: rowsOf(result), changed: 0 }
  const header: Mysql2Header = Object(result)
  if (isAutocommitted(header)) throw new OutcomeUnknownError(autocommitMessage)
  return { rows: [], changed: header.affectedRows ?? 0 }
}
