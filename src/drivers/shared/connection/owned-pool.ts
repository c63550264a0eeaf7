/**
 * A connection pool that a driver makes from a URL. Nodes that share the driver share the pool, and the last one to stop
 * closes it. A later call makes a new one, because `driver.transaction()` needs no node.
 */
import type { Timers } from '../../../runtime/clock.ts'
import { type OpenOnce, openOnce } from '../../../runtime/lifecycle/open-once.ts'
import { settledWithin } from '../../../runtime/sleep.ts'

export interface OwnedPool<Pool> {
  readonly pool: OpenOnce<Pool>
  /** Keeps the pool open until `release`, which is called once. */
  retain(timers: Timers): Promise<{ readonly pool: Pool; release(): Promise<void> }>
}

/** A pool ends when all its connections are back, and a frozen server returns none. */
const endTimeoutMs = 2_000

interface Closable {
  end(): Promise<unknown>
  /** Destroys the sockets that `end` has left open, which would keep the process alive. */
  destroySockets?(): void
}

export function ownedPool<Pool extends Closable>(create: () => Promise<Pool>): OwnedPool<Pool> {
  const pool = openOnce(create)
  let users = 0
  return {
    pool,
    async retain(timers) {
      users += 1
      async function release(): Promise<void> {
        users -= 1
        const { current } = pool
        if (users > 0 || current === undefined) return
        pool.forget()
        await settledWithin(timers, endTimeoutMs, current.end())
        current.destroySockets?.()
      }
      try {
        return { pool: await pool(), release }
      } catch (error) {
        users -= 1
        throw error
      }
    },
  }
}
