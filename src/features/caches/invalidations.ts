/**
 * Transactional invalidation: keys and tags are written to the outbox table in the user's transaction, and dropped after the commit.
 * Drops need no order and may be repeated, so every process relays and none needs a lease.
 *
 * From the call until the drop, the keys are `pending`, and reads in this process bypass the cache. A call stops being pending when
 * this process relays its rows, or finds that its transaction has ended without leaving any (`settleEnded`).
 */

import { ConfigurationError, outcomeOf } from '../../core/errors/errors.ts'
import { untilNextPollMs } from '../../core/options/slow-poll.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type {
  Joined,
  PartStatement,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../core/ports/transaction.ts'
import { isReplay } from '../../core/runtime/lifecycle/calls/replay.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { ensureSchema } from '../../core/runtime/migrations/sql-target.ts'
import { notifier } from '../../core/runtime/notifier.ts'
import { locationSql } from '../../core/runtime/text/database-location.ts'
import {
  createDatabaseIdentity,
  type LocatedWrite,
  readLocation,
} from '../../core/sql/database-identity/database-identity.ts'
import {
  loadStoredId,
  otherDatabaseError,
  type StoredId,
} from '../../core/sql/database-identity/stored-id.ts'
import { commitWakes } from '../../core/sql/join/commit-wakes.ts'
import { join } from '../../core/sql/join/join.ts'
import { textOf } from '../../core/sql/join/runner.ts'
import {
  deleteRows,
  outboxSchema,
  parseRow,
  selectOldest,
} from '../messaging/outbox/outbox-table.ts'
import type { CacheContext, Timestamp } from './context.ts'
import { tagPrefix } from './entries/keys.ts'
import { findEnded } from './invalidation/ended-transactions.ts'
import { hasRows } from './invalidation/outbox-polls.ts'
import { callId, type Pending } from './invalidation/pending.ts'
import type { Remove } from './invalidation/removal.ts'

export interface Invalidations {
  /** An unusable database does not fail the start. `write` throws the error instead. */
  start(): Promise<void>
  write<Tx extends Transaction>(tx: Tx, storedKeys: readonly string[]): Joined<Tx, void>
  /** Relays all that is committed. */
  catchUp(): Promise<void>
  /** Relays what this process may have left. Never rejects. */
  drain(): Promise<void>
}

/** Rows that a crashed process left are found within this time. */
const idleMs = 5_000
const batchMax = 100
/** The poll interval while reads bypass the cache. */
const pendingMs = 500
/** Most calls are relayed sooner, and their transaction need not be looked up. */
const lookUpAfterMs = 20

/** Inserts nothing in a database with another id, or where `condition` does not hold. */
function insertKeys(
  dialect: SqlDialect,
  outbox: string,
  [at, count]: Timestamp,
  keys: readonly string[],
  databaseId: string,
  condition?: PartStatement,
): PartStatement {
  const list = keys.map(() => 'SELECT ? AS message').join(' UNION ALL ')
  const returning =
    dialect === 'postgres'
      ? ` RETURNING CAST(txid_current() AS text) AS transaction, ${locationSql(dialect, 'holdfast_outbox')} AS location`
      : ''
  const where = `one = 1 AND id = ?${condition ? ` AND ${condition.text}` : ''}`
  return {
    text: `INSERT INTO holdfast_outbox (outbox, target, id, message, at)
      SELECT ?, 'cache', ?, message, ? FROM holdfast_database, (${list}) AS listed WHERE ${where}${returning}`,
    values: [outbox, String(count), at, ...keys, databaseId, ...(condition?.values ?? [])],
  }
}

export function createInvalidations(
  { node, name, stopped, timestamp }: CacheContext,
  pending: Pending,
  remove: Remove,
  discard: ((key: string, upTo: Timestamp) => Promise<void>) | undefined,
): Invalidations {
  const { clock, timers } = node.runtime
  const path = `cache:${JSON.stringify([node.namespace, name])}`
  const wakes = notifier(timers)
  const commits = commitWakes(timers, wakes.notify)
  const subject = `invalidate() of the cache "${name}"`
  const consequence = `so ${subject} would have no effect`
  const identity = createDatabaseIdentity(node, {
    subject,
    table: 'holdfast_outbox',
    open: () => node.port('database'),
  })
  let opened: { readonly database: DatabaseStore; readonly stored: StoredId } | undefined
  /** Why the database cannot be used, if `start` has found that. */
  let startError: unknown
  let hasWritten = false
  const relaying = trackOutage(node, {
    task: `invalidations of cache "${name}"`,
    fields: { cache: name },
    failedEvent: 'cacheRelayFailed',
    responseTimeoutMs: 4_000,
    signal: stopped,
  })

  /** The rows are deleted last, so a crash only repeats the drops. @returns the number of rows. */
  async function relayBatch(database: DatabaseStore): Promise<number> {
    const rows = (await database.run(selectOldest(path, [], { limit: batchMax }))).rows.map(
      parseRow,
    )
    if (rows.length === 0) return 0
    const ofEntries = rows.filter(({ message }) => !message.startsWith(tagPrefix))
    await Promise.all(ofEntries.map(({ message, at, id }) => discard?.(message, [at, Number(id)])))
    await remove(rows.map(({ message }) => message))
    for (const { message, at, id } of rows) pending.settle(callId([at, Number(id)]), [message])
    await database.run(deleteRows(database.dialect, path, rows))
    return rows.length
  }
  async function relay(database: DatabaseStore): Promise<void> {
    while ((await relaying.track(relayBatch(database))) === batchMax);
  }
  /** Ends the bypass for calls that were rolled back, or relayed by another process. */
  async function settleEnded(database: DatabaseStore): Promise<void> {
    const beforeMs = clock.monotonicMs() - lookUpAfterMs
    const calls = [...pending.calls.values()].filter(({ calledMs }) => calledMs <= beforeMs)
    if (calls.length === 0) return
    const ended = await relaying.track(findEnded(database, path, calls))
    if (ended.length > 0) await relay(database)
    for (const { id } of ended) pending.settle(id)
  }
  async function poll(database: DatabaseStore): Promise<void> {
    const isIdle = pending.calls.size === 0
    if (isIdle && !(await relaying.track(hasRows(timers, database, path)))) return
    await relay(database)
    await settleEnded(database)
  }
  async function runRelay(database: DatabaseStore): Promise<void> {
    while (!stopped.aborted) {
      wakes.clear()
      await poll(database).catch(() => {}) // `relaying` reports it
      const timeoutMs =
        pending.calls.size > 0 ? pendingMs : Math.ceil(untilNextPollMs(clock.monotonicMs(), idleMs))
      await wakes.wait({ timeoutMs, signal: stopped, background: true })
    }
    commits.stop()
  }

  /**
   * Inserts the keys in the user's transaction, and makes them pending. That transaction may be in a copy of the node's
   * database, where no relay would find the rows. A copy has the same id, so its location is compared too.
   * @returns the write, unless it is known to be in the node's database.
   */
  function* insert(
    tx: Transaction,
    dialect: SqlDialect,
    keys: readonly string[],
  ): TransactionPart<LocatedWrite | undefined> {
    if (isReplay(tx)) return undefined
    if (!opened) {
      throw (
        startError ??
        new ConfigurationError(
          `${subject} needs its outbox: await node.start() after the cache is defined, without outbox: false`,
        )
      )
    }
    const { stored } = opened
    const calls: string[] = []
    // On MySQL, a condition in the INSERT usually proves the location, which saves a statement.
    let condition = dialect === 'mysql' ? identity.mysqlCondition() : undefined
    let location: string | undefined
    for (let from = 0; from < keys.length; from += batchMax) {
      const now = timestamp()
      const some = keys.slice(from, from + batchMax)
      let answer = yield insertKeys(dialect, path, now, some, stored.id, condition)
      if (answer.changed === 0 && condition !== undefined) {
        condition = undefined
        answer = yield insertKeys(dialect, path, now, some, stored.id)
      }
      if (answer.changed === 0) throw stored.mismatch(consequence)
      const [row] = answer.rows
      if (condition === undefined)
        location ??= dialect === 'postgres' ? textOf(row?.location) : yield* readLocation(dialect)
      calls.push(callId(now))
      pending.add({
        id: callId(now),
        keys: new Set(some),
        calledMs: clock.monotonicMs(),
        transaction: dialect === 'sqlite' ? tx : row?.transaction,
      })
    }
    hasWritten = true
    commits.onWrite()
    if (location === undefined) return undefined
    return {
      dialect,
      location,
      refusal() {
        // The rows can stay in the copy, because an invalidation does no harm.
        for (const id of calls) pending.settle(id)
        return otherDatabaseError(dialect, consequence)
      },
    }
  }

  return {
    async start() {
      if (opened) return
      try {
        const database = await node.port('database')
        await ensureSchema(node, database, outboxSchema)
        const stored = await loadStoredId(node, database, stopped)
        await identity.locate()
        opened = { database, stored }
        void runRelay(database)
      } catch (error) {
        if (outcomeOf(error) !== 'invalid') throw error
        startError = error
      }
    },
    write<Tx extends Transaction>(tx: Tx, keys: readonly string[]) {
      const check = (write: LocatedWrite | undefined) => write && identity.require(tx, write)
      const written: LocatedWrite | undefined | Promise<LocatedWrite | undefined> = join(
        tx as Transaction,
        (dialect) => insert(tx, dialect, keys),
        node.databaseSchema,
      )
      return (written instanceof Promise ? written.then(check) : check(written)) as Joined<Tx, void>
    },
    async catchUp() {
      while (opened && (await relayBatch(opened.database)) === batchMax);
    },
    async drain() {
      if (opened && hasWritten) await relay(opened.database).catch(() => {})
    },
  }
}
