/**
 * The user's own database on MySQL or MariaDB: standalone statements, and transactions that Holdfast opens.
 */

import { InvalidArgumentError, UnavailableError } from '../../errors.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { Database, DatabaseSession } from '../../ports/transaction.ts'
import { topicSubscribers } from '../../runtime/notifier.ts'
import { pooledDatabase } from '../shared/transactions/pooled-database.ts'
import type { CheckedConnections } from './server/checked-connections.ts'
import { errnoOf, mariadbError, type Product } from './server/errors.ts'
import { type Mysql2Pool, rowOptions, rowsOf } from './server/mysql2.ts'

/** Longer than the default `innodb_lock_wait_timeout`: these statements can wait for the user's transactions. */
const withinMs = 60_000

export function mariadbDatabase(connections: CheckedConnections): DatabaseStore {
  const topics = topicSubscribers()
  return {
    dialect: 'mysql',
    async run({ text: sql, values: given }) {
      const values = [...given] as (string | number | null)[]
      const isAtomic = /^\s*(select|insert|update|delete|replace)\b/i.test(sql)
      const [found] = await connections.use({ withinMs, isAtomic }, (connection) =>
        connection.query({ sql, values, ...rowOptions(connection) }),
      )
      if (Array.isArray(found)) return { rows: found, changed: 0 }
      return { rows: [], changed: Number(Reflect.get(found as object, 'affectedRows')) }
    },
    async session() {
      const { connection, release } = await connections.take()
      return { tx: connection, ask: (sql, ...values) => rowsOf(connection, sql, values), release }
    },
    listen: topics.add,
    notify: topics.notify,
  }
}

/** A connection of mysql2, with promises, on which a transaction is open. */
export interface Mysql2Transaction {
  query(text: string, values?: unknown[]): Promise<readonly [unknown, ...unknown[]]>
}

const deadlock = 1213
const noSavepoint = 1305

export function mariadbTransactions(
  pool: Mysql2Pool,
  product: Product,
): Database<Mysql2Transaction> {
  return pooledDatabase({
    dialect: 'mysql',
    session: () => mariadbSession(pool),
    error: (cause) =>
      errnoOf(cause) === noSavepoint
        ? new InvalidArgumentError(
            'the work caught a deadlock, which rolled its transaction back; expected it to throw',
            { cause },
          )
        : mariadbError(cause, 'sent', product),
    begin,
    async beginInterruptible({ ask }, isolation, readOnly) {
      const [own] = await ask(`SELECT CONNECTION_ID() AS id, ${serverName} AS server`)
      await begin(ask, isolation, readOnly)
      return () => kill(pool, Number(own?.id), String(own?.server))
    },
    beforeCommit: (ask) => ask('RELEASE SAVEPOINT holdfast').then(() => undefined),
    isSameTransaction: (ask) =>
      ask('RELEASE SAVEPOINT holdfast').then(
        () => true,
        (cause: unknown) => (errnoOf(cause) === noSavepoint ? false : Promise.reject(cause)),
      ),
    isRolledBack: (cause) => errnoOf(cause) === deadlock,
    async reset(ask, hasFailed) {
      await ask('SET autocommit = @holdfast_autocommit')
      // After a failover, the pool would hand out this connection to the old primary again and again.
      if (
        hasFailed &&
        (await ask('SELECT 1 FROM DUAL WHERE @@read_only OR @@innodb_read_only')).length > 0
      ) {
        throw new UnavailableError('the server is read-only')
      }
    },
  })
}

async function begin(
  ask: DatabaseSession<unknown>['ask'],
  isolation: string | undefined,
  readOnly: boolean,
): Promise<void> {
  // A deadlock ends the transaction. With autocommit, a statement that is queued behind it would commit alone.
  await ask('SET @holdfast_autocommit = @@autocommit, autocommit = 0')
  if (isolation) await ask(`SET TRANSACTION ISOLATION LEVEL ${isolation}`)
  await ask(readOnly ? 'START TRANSACTION READ ONLY' : 'BEGIN')
  if (!readOnly) await ask('SAVEPOINT holdfast')
}

/** Identifies the server, because after a failover the same connection id refers to another connection. */
const serverName = `CONCAT(@@hostname, ':', @@port, ':', @@server_id)`

async function kill(pool: Mysql2Pool, id: number, server: string): Promise<void> {
  const { ask, release } = await mariadbSession(pool)
  try {
    const [found] = await ask(`SELECT ${serverName} AS server`)
    if (String(found?.server) === server) await ask(`KILL CONNECTION ${id}`)
  } finally {
    release(true)
  }
}

export async function mariadbSession(
  pool: Mysql2Pool,
): Promise<DatabaseSession<Mysql2Transaction>> {
  const connection = await pool.getConnection()
  return {
    tx: connection as unknown as Mysql2Transaction,
    ask: (sql, ...values) => rowsOf(connection, sql, values),
    release: (isClean) => (isClean ? connection.release() : connection.destroy()),
  }
}
