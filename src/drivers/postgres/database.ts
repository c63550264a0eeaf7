/**
 * The user's own database on Postgres: standalone statements, and transactions that Holdfast opens.
 */

import {
  CapabilityMissingError,
  InvalidArgumentError,
  UnavailableError,
} from '../../core/errors/errors.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { Database, DatabaseSession } from '../../core/ports/transaction.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { numberPlaceholders } from '../../core/runtime/text/sql-text.ts'
import { subscribeWithRetry } from '../shared/subscribe-with-retry.ts'
import { type Interrupt, pooledDatabase } from '../shared/transactions/pooled-database.ts'
import type { PgPool, PostgresClient, PostgresConnection } from './client.ts'
import { createSessionSource } from './connection/sessions.ts'
import { toPostgresError } from './server/errors.ts'
import { unwrapPool } from './server/url-pool.ts'

export const databaseChannel = 'holdfast_database'

export function postgresDatabase(
  connection: PostgresConnection,
  timers: Timers,
  schema?: string,
): DatabaseStore {
  return {
    dialect: 'postgres',
    schema,
    async run({ text, values }) {
      const rows = await connection.query<Record<string, unknown>>(
        values.length === 0 ? text : numberPlaceholders(text, '$'),
        values,
      )
      return { rows, changed: rows.length }
    },
    listen: (topic, wake) =>
      subscribeWithRetry(timers, wake, (missed) =>
        connection.listen(databaseChannel, {
          message: (payload) => payload === topic && missed(),
          wants: (payload) => payload === topic,
          missed,
        }),
      ),
    notify(topic) {
      connection.query('select pg_notify($1, $2)', [databaseChannel, topic]).catch(() => {}) // listeners poll, too
    },
  }
}

/** A client of pg on which a transaction is open. */
export interface PgTransaction {
  /** Runs a statement in the transaction. */
  query(
    text: string,
    values?: unknown[],
  ): Promise<{ rows: Record<string, unknown>[]; rowCount: number | null }>
}

/** This value changes with a restart, a crash or a failover, after which the id of a lost transaction can be reused. */
const serverEpoch = `concat(extract(epoch FROM pg_postmaster_start_time()), ' ',
  extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time()))`

const codeOf = (cause: unknown): string => String((cause as { code?: unknown } | undefined)?.code)

const beginText = (isolation: string | undefined, readOnly: boolean): string =>
  `BEGIN${isolation ? ` ISOLATION LEVEL ${isolation}` : ''}${readOnly ? ' READ ONLY' : ''}`

export function postgresTransactions(client: PostgresClient): Database<PgTransaction> {
  async function hasCommitted(id: string, epoch: unknown): Promise<boolean | undefined> {
    const { ask: query, release } = await postgresSession(client)
    const [row] = await query(
      `SELECT txid_status(?) AS status, ${serverEpoch} AS life`,
      id,
    ).finally(() => release(true))
    if (row === undefined || row.life !== epoch) return undefined
    if (row.status === 'aborted') return false
    return row.status === 'committed' ? true : undefined
  }
  return pooledDatabase({
    dialect: 'postgres',
    session: () => postgresSession(client),
    underlyingClient: () => client,
    error: (cause) =>
      codeOf(cause) === '25P02'
        ? new InvalidArgumentError(
            'the work caught an error that rolled its transaction back; expected it to throw',
            { cause },
          )
        : toPostgresError(cause),
    begin: (query, isolation, readOnly) => query(beginText(isolation, readOnly)),
    beginInterruptible: ({ tx }, isolation, readOnly) =>
      beginInterruptible(client, tx, beginText(isolation, readOnly)),
    async beforeCommit(query) {
      const [row] = await query(
        `SELECT txid_current_if_assigned()::text AS id, ${serverEpoch} AS life`,
      )
      return row?.id ? () => hasCommitted(String(row.id), row.life) : undefined
    },
    // A connection to a former primary would fail every transaction that gets it.
    async reset(query, hasFailed) {
      const [mode] = hasFailed ? await query('SHOW transaction_read_only') : []
      if (mode?.transaction_read_only === 'on')
        throw new UnavailableError('the server is read-only')
    },
    isRolledBack: (cause) => /^(40001|40P01|23...)$/.test(codeOf(cause)),
  })
}

export async function postgresSession(
  pool: PostgresClient,
): Promise<DatabaseSession<PgTransaction>> {
  if ('unsafe' in pool) {
    throw new CapabilityMissingError(
      'postgres.js cannot close a single connection, which a time limit needs; expected a pool of pg',
    )
  }
  const client = await pool.connect()
  const tx = client as unknown as PgTransaction & { off(event: string, listener: () => void): void }
  // Without a listener a lost connection ends the process. The next statement reports the loss.
  const ignore = (): void => {}
  client.on('error', ignore)
  return {
    tx,
    async ask(text, ...values) {
      const result = await tx.query(numberPlaceholders(text, '$'), values)
      // pg returns an array for several statements.
      return (Array.isArray(result) ? result.at(-1) : result).rows
    },
    release(isClean) {
      if (isClean) tx.off('error', ignore)
      client.release(!isClean)
    },
  }
}

interface Connection {
  query(text: string, values?: unknown[]): Promise<unknown>
}

/**
 * A query in the transaction itself would take its snapshot before the work can lock a table. So an empty transaction goes
 * first: in one message, both get the same backend and the same start time.
 */
const identifySql = `BEGIN READ ONLY ISOLATION LEVEL READ COMMITTED;
  SELECT pg_backend_pid()::text AS pid, extract(epoch FROM now())::text AS start; COMMIT`

/** The start time keeps it from hitting a later transaction, or a backend of another server. */
const terminateSql = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
  WHERE pid = $1::int AND extract(epoch FROM xact_start)::text = $2`

/** Ends a transaction on Postgres from another connection. It needs no privilege, and works behind a pooler. */
async function beginInterruptible(
  client: PostgresClient,
  connection: Connection,
  begin: string,
): Promise<Interrupt> {
  const results = await connection.query(`${identifySql}; ${begin}`)
  const backend = Array.isArray(results) ? results[1]?.rows?.[0] : undefined
  return async () => {
    if (backend === undefined) return
    // This needs a new connection, because all of the pool's may be waiting for this transaction's locks.
    const session = await createSessionSource(await unwrapPool(client as PgPool)).connect({
      onLost() {},
    })
    await session
      .send({ text: terminateSql, values: [backend.pid, backend.start] })
      .finally(session.close)
  }
}
