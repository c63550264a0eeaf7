/**
 * The user's own database on MySQL or MariaDB: standalone statements, and transactions that Holdfast opens.
 *
 * The server can end a transaction by itself, and later statements do not fail because of it: a deadlock rolls it back, and DDL
 * in a procedure commits it. `begin` therefore sets the savepoint `holdfast`, which disappears with the transaction. If
 * releasing it fails with `noSavepoint`, the original transaction is gone. For example, work that catches a deadlock and
 * continues fails in `beforeCommit`, and does not commit only its second half. `pooledDatabase` says when each hook runs.
 */

import { InvalidArgumentError, UnavailableError } from '../../core/errors/errors.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { Database, DatabaseSession } from '../../core/ports/transaction.ts'
import { topicSubscribers } from '../../core/runtime/notifier.ts'
import { readsCatalog, readWholeCatalog } from '../../core/runtime/text/catalog-reads.ts'
import { locksOwnRows, withoutSnapshotCheck } from '../../core/runtime/text/snapshot-check.ts'
import { pooledDatabase } from '../shared/transactions/pooled-database.ts'
import type { CheckedConnections } from './server/checked-connections.ts'
import { errnoOf, type Product, toMysqlError } from './server/errors.ts'
import { type Mysql2Pool, queryRows, rowOptions } from './server/mysql2.ts'

/** Longer than the default `innodb_lock_wait_timeout`: these statements can wait for the user's transactions. */
const withinMs = 60_000

export function mysqlDatabase(connections: CheckedConnections): DatabaseStore {
  const topics = topicSubscribers()
  return {
    dialect: 'mysql',
    async run({ text, values: parameters }) {
      const values = [...parameters] as (string | number | null)[]
      const isAtomic = /^\s*(select|insert|update|delete|replace)\b/i.test(text)
      const [result] = await connections.use({ withinMs, isAtomic }, (connection) => {
        const run = (sql: string) => connection.query({ sql, values, ...rowOptions(connection) })
        const ask = (sql: string) => queryRows(connection, sql)
        const send = () =>
          locksOwnRows(text) ? withoutSnapshotCheck(text, { run, set: ask }) : run(text)
        return readsCatalog(text) ? readWholeCatalog(send, ask) : send()
      })
      if (Array.isArray(result)) return { rows: result, changed: 0 }
      const { affectedRows, insertId } = result as { affectedRows: number; insertId?: number }
      return { rows: [], changed: Number(affectedRows), ...(insertId ? { insertId } : {}) }
    },
    async session() {
      const { connection, release } = await connections.take()
      return {
        tx: connection,
        ask: (sql, ...values) => queryRows(connection, sql, values),
        release,
      }
    },
    listen: topics.add,
    notify: topics.notify,
  }
}

/** A connection of mysql2, with promises, on which a transaction is open. */
export interface Mysql2Transaction {
  /** Runs a statement in the transaction. */
  query(text: string, values?: unknown[]): Promise<readonly [unknown, ...unknown[]]>
}

const deadlock = 1213
const noSavepoint = 1305

export function mysqlTransactions(pool: Mysql2Pool, product: Product): Database<Mysql2Transaction> {
  return pooledDatabase({
    dialect: 'mysql',
    session: () => mysqlSession(pool),
    underlyingClient: () => pool,
    error: (cause) =>
      errnoOf(cause) === noSavepoint
        ? new InvalidArgumentError(
            'the work caught a deadlock, which rolled its transaction back; expected it to throw',
            { cause },
          )
        : toMysqlError(cause, 'sent', product),
    begin,
    async beginInterruptible({ ask: query }, isolation, readOnly) {
      const [row] = await query(`SELECT CONNECTION_ID() AS id, ${serverName} AS server`)
      await begin(query, isolation, readOnly)
      return () => kill(pool, Number(row?.id), String(row?.server))
    },
    beforeCommit: (query) => query('RELEASE SAVEPOINT holdfast').then(() => undefined),
    isSameTransaction: (query) =>
      query('RELEASE SAVEPOINT holdfast').then(
        () => true,
        (cause: unknown) => (errnoOf(cause) === noSavepoint ? false : Promise.reject(cause)),
      ),
    isRolledBack: (cause) => errnoOf(cause) === deadlock,
    async reset(query, hasFailed) {
      // This restores the `autocommit` that `begin` saved. The fence of a shard sets the other two variables, and clearing them
      // here saves a round trip.
      await query(
        'SET autocommit = @holdfast_autocommit, @holdfast_guard_keys = NULL, @holdfast_guard_moving = NULL',
      )
      // The error makes the caller close the connection. Otherwise, after a failover, the pool would hand out this connection
      // to the old primary again and again.
      if (
        hasFailed &&
        (await query('SELECT 1 FROM DUAL WHERE @@read_only OR @@innodb_read_only')).length > 0
      ) {
        throw new UnavailableError('the server is read-only')
      }
    },
  })
}

async function begin(
  query: DatabaseSession<unknown>['ask'],
  isolation: string | undefined,
  readOnly: boolean,
): Promise<void> {
  // A deadlock ends the transaction. With autocommit on, a statement that the work has queued behind the failed one would
  // commit alone. With it off, that statement begins a new transaction, which is rolled back.
  await query('SET @holdfast_autocommit = @@autocommit, autocommit = 0')
  if (isolation) await query(`SET TRANSACTION ISOLATION LEVEL ${isolation}`)
  await query(readOnly ? 'START TRANSACTION READ ONLY' : 'BEGIN')
  if (!readOnly) await query('SAVEPOINT holdfast')
}

/** Identifies the server, because after a failover the same connection id refers to another connection. */
const serverName = `CONCAT(@@hostname, ':', @@port, ':', @@server_id)`

async function kill(pool: Mysql2Pool, id: number, server: string): Promise<void> {
  const { ask: query, release } = await mysqlSession(pool)
  try {
    const [row] = await query(`SELECT ${serverName} AS server`)
    if (String(row?.server) === server) await query(`KILL CONNECTION ${id}`)
  } finally {
    release(true)
  }
}

export async function mysqlSession(pool: Mysql2Pool): Promise<DatabaseSession<Mysql2Transaction>> {
  const connection = await pool.getConnection()
  return {
    tx: connection as unknown as Mysql2Transaction,
    ask: (sql, ...values) => queryRows(connection, sql, values),
    release: (isClean) => (isClean ? connection.release() : connection.destroy()),
  }
}
