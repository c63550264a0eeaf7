/**
 * Wakes the relay after the user's commit, which Holdfast cannot observe from inside the transaction. Unless the database can
 * report it, the relay is woken a few times at growing intervals. Its regular poll finds later commits.
 */

import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { Timers } from '../../../../core/runtime/clock.ts'
import { settledWithin } from '../../../../core/runtime/sleep.ts'
import { commitWakes } from '../../../../core/sql/join/commit-wakes.ts'

export interface RelayWakes {
  /** @returns what the sender must wait for before it commits. It never rejects. */
  onWrite(transactionId: unknown): Promise<void> | undefined
  stop(): void
}

/** The database may be waiting for a connection, or a lock, that the sender's transaction holds. */
const openWithinMs = 250

export function relayWakes(
  timers: Timers,
  open: () => Promise<DatabaseStore>,
  topic: string,
): RelayWakes {
  let opened: DatabaseStore | undefined
  let mayWait = true
  // A sender that cannot open the database cannot tell the relay, which polls.
  const withDatabase = (use: (database: DatabaseStore) => unknown): Promise<unknown> =>
    open().then(use, () => {})
  const repeated = commitWakes(timers, () => withDatabase((database) => database.notify(topic)))

  function notifyAfter(database: DatabaseStore, id: string): Promise<void> | undefined {
    opened = database
    if (database.notifyAfter === undefined) repeated.onWrite()
    return database.notifyAfter?.(id, topic)
  }

  return {
    onWrite(id) {
      if (typeof id !== 'string') return void repeated.onWrite()
      if (opened !== undefined) return notifyAfter(opened, id)
      const notifying = withDatabase((database) => notifyAfter(database, id))
      if (!mayWait) return undefined
      return settledWithin(timers, openWithinMs, notifying).then(() => {
        mayWait = false
      })
    },
    stop: repeated.stop,
  }
}
