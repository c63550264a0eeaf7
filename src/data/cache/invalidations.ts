/**
 * Transactional invalidation: a key is written to the outbox table in the user's transaction, and dropped after the commit.
 * Drops need no order and may be repeated, so every process relays and none needs a lease.
 */

import { ConfigurationError, outcomeOf } from '../../errors.ts'
import {
  type DatabaseIdentity,
  loadDatabaseIdentity,
} from '../../messaging/outbox/database-identity.ts'
import {
  deleteRows,
  insertRow,
  outboxSchema,
  parseRow,
  selectOldest,
} from '../../messaging/outbox/outbox-table.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { Joined, Transaction, TransactionPart } from '../../ports/transaction.ts'
import { commitWakes } from '../../primitives/join/commit-wakes.ts'
import { join } from '../../primitives/join/join.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { ensureSchema } from '../../runtime/migrations/sql-target.ts'
import { notifier } from '../../runtime/notifier.ts'
import type { CacheContext, Timestamp } from './context.ts'

export interface Invalidations {
  /** An unusable database does not fail the start. `write` throws the error instead. */
  start(): Promise<void>
  write<Tx extends Transaction>(tx: Tx, key: string): Joined<Tx, void>
  /** Relays all that is committed. */
  catchUp(): Promise<void>
  /** Relays what this process may have left. Never rejects. */
  drain(): Promise<void>
}

/** Rows that a crashed process left are found within this time. */
const idleMs = 5_000
const batchMax = 100

export function createInvalidations(
  { node, name, stopped, timestamp }: CacheContext,
  drop: (keys: readonly string[]) => Promise<void>,
  discard: ((key: string, upTo: Timestamp) => Promise<void>) | undefined,
): Invalidations {
  const { timers } = node.runtime
  const path = `cache:${JSON.stringify([node.namespace, name])}`
  const wakes = notifier(timers)
  const commits = commitWakes(timers, wakes.notify)
  const subject = `invalidate() of the cache "${name}"`
  let opened: { readonly database: DatabaseStore; readonly identity: DatabaseIdentity } | undefined
  let startError: unknown
  let hasWritten = false
  const relaying = trackOutage(node, {
    task: `invalidations of cache "${name}"`,
    fields: { cache: name },
    failedEvent: 'cacheRelayFailed',
    responseTimeoutMs: 4_000,
    signal: stopped,
  })

  async function relayBatch(database: DatabaseStore): Promise<number> {
    const rows = (await database.run(selectOldest(path, [], { limit: batchMax }))).rows.map(
      parseRow,
    )
    if (rows.length === 0) return 0
    await Promise.all(rows.map(({ message, at, id }) => discard?.(message, [at, Number(id)])))
    await drop(rows.map(({ message }) => message))
    await database.run(deleteRows(database.dialect, path, rows))
    return rows.length
  }
  async function relay(database: DatabaseStore): Promise<void> {
    for (let count = batchMax; count === batchMax; ) {
      count = await relaying.track(relayBatch(database)).catch(() => 0)
    }
  }
  async function runRelay(database: DatabaseStore): Promise<void> {
    while (!stopped.aborted) {
      wakes.clear()
      await relay(database)
      await wakes.wait({ timeoutMs: idleMs, signal: stopped, background: true })
    }
    commits.stop()
  }

  return {
    async start() {
      if (opened) return
      try {
        const database = await node.port('database')
        await ensureSchema(node, database, outboxSchema)
        opened = { database, identity: await loadDatabaseIdentity(node, database, stopped) }
        void runRelay(database)
      } catch (error) {
        if (outcomeOf(error) !== 'invalid') throw error
        startError = error
      }
    },
    write: (tx, key) =>
      join(
        tx,
        function* (): TransactionPart<void> {
          if (!opened) {
            throw (
              startError ??
              new ConfigurationError(
                `${subject} needs its outbox: await node.start() after the cache is defined, without outbox: false`,
              )
            )
          }
          const [at, count] = timestamp()
          const row = { target: 'cache', id: String(count), message: key, at }
          const { changed } = yield insertRow(path, row, opened.identity.id)
          if (changed === 0) {
            throw opened.identity.mismatch(`so ${subject} would have no effect`)
          }
          hasWritten = true
          commits.onWrite()
        },
        node.databaseSchema,
      ),
    async catchUp() {
      while (opened && (await relayBatch(opened.database)) === batchMax);
    },
    async drain() {
      if (opened && hasWritten) await relay(opened.database)
    },
  }
}
