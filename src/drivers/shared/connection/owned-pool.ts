/**
 * A connection pool that a driver makes from a URL. Nodes that share the driver share the pool, and the last one to stop
 * closes it. A later call makes a new one, because `driver.transaction()` needs no node.
 */

import type { HoldPool } from '../../../core/options/pool-holds.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { type OpenOnce, openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'

export interface OwnedPool<Pool> {
  readonly pool: OpenOnce<Pool>
  readonly hold: HoldPool
  /** Opens the pool, and keeps it open until `release`, which is called once. */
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
  const hold: HoldPool = (timers) => {
    users += 1
    return async () => {
      users -= 1
      const { current } = pool
      if (users > 0 || current === undefined) return
      pool.forget()
      await settledWithin(timers, endTimeoutMs, current.end())
      current.destroySockets?.()
    }
  }
  return {
    pool,
    hold,
    async retain(timers) {
      const release = hold(timers)
      try {
        return { pool: await pool(), release }
      } catch (error) {
        await release()
        throw error
      }
    },
  }
}
