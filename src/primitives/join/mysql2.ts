/**
 * Statements in a connection of mysql2, with promises or with callbacks.
 */
import type { PartValue } from '../../ports/transaction.ts'
import { type AsyncRunner, hasMethods, noTransaction, rowsOf } from './contract.ts'

interface Mysql2Connection {
  query(text: string, values: readonly PartValue[]): Promise<readonly [unknown, ...unknown[]]>
}
interface Mysql2CallbackConnection {
  promise(): Mysql2Connection
}

/** What comes back for a statement without rows. */
export interface Mysql2Header {
  readonly affectedRows?: number
  readonly serverStatus?: number
}

export function isMysql2(tx: unknown): tx is Mysql2Connection | Mysql2CallbackConnection {
  return hasMethods(tx, 'query', 'format')
}

export function mysql2Runner(tx: Mysql2Connection | Mysql2CallbackConnection): AsyncRunner {
  if (hasMethods(tx, 'getConnection')) throw noTransaction('a pool of mysql2')
  const connection = 'promise' in tx ? tx.promise() : tx
  return {
    dialect: 'mysql',
    sync: false,
    async run({ text, values }) {
      const [found] = await connection.query(text, values)
      return mysql2Answer(found)
    },
  }
}

/** SERVER_STATUS_IN_TRANS of the protocol. */
const inTransaction = 1

/** @throws {InvalidArgumentError} the statement was a transaction of its own. */
export function mysql2Answer(found: unknown): {
  readonly rows: ReturnType<typeof rowsOf>
  readonly changed: number
} {
  if (Array.isArray(found)) return { rows: rowsOf(found), changed: 0 }
  const { affectedRows = 0, serverStatus = inTransaction } = found as Mysql2Header
  // The server tells only now, so this statement has taken effect by itself.
  if ((serverStatus & inTransaction) === 0) {
    throw noTransaction('a connection of mysql2 on which no transaction was open')
  }
  return { rows: [], changed: affectedRows }
}
