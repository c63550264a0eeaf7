/**
 * Ends a transaction on Postgres from another connection. It needs no privilege, and works behind a pooler.
 */
import type { Interrupt } from '../../shared/transactions/pooled-database.ts'
import type { PgPool, PostgresClient } from '../client.ts'
import { createSessionSource } from '../connection/sessions.ts'
import { unwrapPool } from '../server/url-pool.ts'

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

export async function beginInterruptible(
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
