/**
 * Cancels a statement with `KILL QUERY` from another connection. An account needs no privilege to see and to kill its own
 * threads.
 */
import type { Timers } from '../../../core/runtime/clock.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import { errnoOf } from './errors.ts'
import { type Mysql2PoolConnection, queryRows } from './mysql2.ts'
import type { Checkout } from './spare-connections.ts'

/** The server's thread of one connection. */
export interface ServerThread {
  readonly id: number
  readonly server: string
}

/**
 * Identifies the server, because after a failover or a restart the same id refers to another connection. The upper bits of
 * `uuid_short()` are the start time.
 */
export const serverIdentity = `concat(@@hostname, ':', @@port, ':', @@server_id, ':', uuid_short() >> 24)`

const threadStatement = (id: number): string => `select ${serverIdentity} as server, state as state
  from information_schema.processlist where id = ${id} and command <> 'Sleep'`

/** `max_connections`, `max_user_connections`, and the limit of the account. */
const connectionLimits: readonly unknown[] = [1040, 1203, 1226]
const killWithinMs = 2_000

/** @returns whether the thread may still be working. */
export type KillQuery = (thread: ServerThread) => Promise<boolean>

/** Concurrent kills share one connection. */
export function createQueryKiller(timers: Timers, connect: () => Promise<Checkout>): KillQuery {
  let shared:
    | { readonly checkout: Promise<Checkout>; users: number; isHealthy: boolean }
    | undefined
  return async (thread) => {
    shared ??= { checkout: connect(), users: 0, isHealthy: true }
    const current = shared
    current.users += 1
    try {
      const killing = current.checkout.then(({ connection }) => kill(connection, thread))
      return await awaitResponse(timers, killWithinMs, killing, () => {})
    } catch (error) {
      current.isHealthy = false
      return connectionLimits.includes(errnoOf(error))
    } finally {
      current.users -= 1
      if (shared === current && (current.users === 0 || !current.isHealthy)) shared = undefined
      if (current.users === 0)
        current.checkout.then(({ release }) => release(current.isHealthy)).catch(() => {})
    }
  }
}

async function kill(
  connection: Mysql2PoolConnection,
  { id, server }: ServerThread,
): Promise<boolean> {
  const [row] = await queryRows(connection, threadStatement(id))
  if (row === undefined || String(row.server) !== server) return false
  // Ending this wait would publish a commit that the replica lacks.
  if (!/semi-sync/i.test(String(row.state))) await queryRows(connection, `kill query ${id}`)
  return true
}

const inTransactionFlag = 1

/** Whether a transaction is open, by the status that every response has. */
export async function isInTransaction(connection: Mysql2PoolConnection): Promise<boolean> {
  const [header] = await connection.query({ sql: 'do 0', rowsAsArray: false })
  return ((header as { readonly serverStatus: number }).serverStatus & inTransactionFlag) !== 0
}
