/**
 * Cancels a statement with `KILL QUERY` from another connection. An account needs no privilege to see and to kill its own
 * threads.
 */
import type { Timers } from '../../../runtime/clock.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import { errnoOf } from './errors.ts'
import { type Mysql2PoolConnection, rowsOf } from './mysql2.ts'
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
export function queryKiller(timers: Timers, connect: () => Promise<Checkout>): KillQuery {
  let shared:
    | { readonly checkout: Promise<Checkout>; users: number; isHealthy: boolean }
    | undefined
  return async (thread) => {
    shared ??= { checkout: connect(), users: 0, isHealthy: true }
    const own = shared
    own.users += 1
    try {
      const killing = own.checkout.then(({ connection }) => kill(connection, thread))
      return await awaitResponse(timers, killWithinMs, killing, () => {})
    } catch (error) {
      own.isHealthy = false
      return connectionLimits.includes(errnoOf(error))
    } finally {
      own.users -= 1
      if (shared === own && (own.users === 0 || !own.isHealthy)) shared = undefined
      if (own.users === 0)
        own.checkout.then(({ release }) => release(own.isHealthy)).catch(() => {})
    }
  }
}

async function kill(
  connection: Mysql2PoolConnection,
  { id, server }: ServerThread,
): Promise<boolean> {
  const [found] = await rowsOf(connection, threadStatement(id))
  if (found === undefined || String(found.server) !== server) return false
  // Ending this wait would publish a commit that the replica lacks.
  if (!/semi-sync/i.test(String(found.state))) await rowsOf(connection, `kill query ${id}`)
  return true
}

const inTransactionFlag = 1

/** Whether a transaction is open, by the status that every response has. */
export async function isInTransaction(connection: Mysql2PoolConnection): Promise<boolean> {
  const [header] = await connection.query({ sql: 'do 0', rowsAsArray: false })
  return ((header as { readonly serverStatus: number }).serverStatus & inTransactionFlag) !== 0
}
