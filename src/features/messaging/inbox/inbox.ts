/**
 * An inbox records message ids in the user's transaction, so that a redelivery has no effect.
 *
 * Guaranteed: for one id, `first` is true in at most one committed transaction. It inserts the id instead of reading first,
 * because two concurrent deliveries would both read nothing. Not guaranteed: effects outside the transaction, such as e-mails,
 * or a repeat later than `retainMs`. The ids of dead letters are kept for longer.
 */

import {
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type {
  Joined,
  PartTables,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import { withJitterMs } from '../../../core/runtime/backoff.ts'
import { requireNoReplay } from '../../../core/runtime/lifecycle/calls/replay.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../../core/runtime/lifecycle/retry-loop.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { deleteExpired } from '../../../core/sql/join/delete-expired.ts'
import { join } from '../../../core/sql/join/join.ts'
import { reportLongWait } from '../../../core/sql/leased-row/row-wait.ts'
import { deadLetterIds } from '../dispatch/consumed-queues.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline.sqlite.sql'

export interface InboxOptions {
  /**
   * How long an id is remembered. It is kept for longer while it is the id of a dead letter in a queue or group that this node
   * consumes. 60_000 to 31_536_000_000 (a year).
   * @defaultValue 604_800_000 (7 days)
   */
  readonly retainMs?: number
}

export interface Inbox {
  /**
   * Records the id in your transaction, and returns `true` if it is new. Write the effect in the same transaction. If
   * another open transaction has recorded the id, this call waits for it to end.
   * @param id the message's id, 1 to 200 characters.
   */
  first<Tx extends Transaction>(tx: Tx, id: string): Joined<Tx, boolean>
}

// Names and ids are compared exactly, so they are bytes in MariaDB. `at` is a wall clock, used only for cleanup.
/** The `CREATE` statements of the inbox for each SQL dialect. `holdfast migrate` applies them. */
export const inboxTables: PartTables = {
  postgres: postgresBaseline,
  mysql: mysqlBaseline,
  sqlite: sqliteBaseline,
}

export const inboxSchema: SqlSchema = { name: 'inbox', baseline: inboxTables, migrations: [] }

const inboxNames = optionNames<InboxOptions>(
  { retainMs: true },
  { ttl: 'retainMs', ttlMs: 'retainMs' },
)
const retryBackoff = { baseMs: 1_000, capMs: 30_000, jitter: 'equal' } as const
const weekMs = 604_800_000
const pageMax = 100

/**
 * Defines an inbox, which makes a consumer idempotent by recording message ids in the transaction of their effect.
 *
 * For one id, `first` is `true` in at most one committed transaction within `retainMs`. Effects outside that transaction
 * are not covered.
 *
 * @example
 * const billed = inbox(node, 'billing')
 * if (await billed.first(tx, order.id)) await tx.query('INSERT INTO invoices (id) VALUES ($1)', [order.id])
 * await tx.query('COMMIT')
 */
export function inbox(node: HoldfastNode, name: string, options: InboxOptions = {}): Inbox {
  requireNode(node)
  requireText('name of the inbox', name, 100)
  requireOptions(`options of the inbox "${name}"`, options)
  checkOptionNames(node, `inbox "${name}"`, options, inboxNames)
  const { retainMs = weekMs } = options
  requireInteger(`retainMs of the inbox "${name}"`, retainMs, 60_000, 31_536_000_000)
  return node.part('inbox', name, options, () => createInbox(node, name, retainMs))
}

function createInbox(node: HoldfastNode, name: string, retainMs: number): Inbox & Part {
  const { clock, random, tasks } = node.runtime
  const lifecycle = createLifecycle(`inbox "${name}"`)
  const { signal } = lifecycle
  const path = `${node.namespace}/${name}`

  /** A handler may have committed its effect before it failed, and a redrive would then repeat it. */
  async function renewDeadLetters(database: DatabaseStore): Promise<void> {
    const marks = Array(pageMax).fill('?').join(', ')
    const text = `UPDATE holdfast_inbox SET at = ? WHERE inbox = ? AND id IN (${marks})`
    for await (const ids of deadLetterIds(node, pageMax)) {
      const padded = Array.from({ length: pageMax }, (_, index) => ids[index % ids.length] ?? '')
      await database.run({ text, values: [Math.round(clock.wallMs()), path, ...padded] })
    }
  }

  async function cleanupLoop(database: DatabaseStore): Promise<void> {
    const everyMs = Math.min(retainMs / 4, 3_600_000)
    const task = `the cleanup of inbox "${name}"`
    const cleanupOutage = trackOutage(node, {
      task,
      fields: { inbox: name },
      failedEvent: 'inboxNotForgotten',
      signal,
    })
    const loop = {
      outage: cleanupOutage,
      signal,
      backoff: retryBackoff,
      stream: 'inbox-retry',
      background: true,
    }
    let renewAtMs = Number.NEGATIVE_INFINITY
    await repeatUntilStopped(node.runtime, loop, async () => {
      if (clock.wallMs() >= renewAtMs) {
        await renewDeadLetters(database)
        renewAtMs = clock.wallMs() + retainMs / 4
      }
      const beforeMs = Math.round(clock.wallMs()) - retainMs
      const hasMore = await deleteExpired(database, {
        table: 'holdfast_inbox',
        primaryKey: ['inbox', 'id'],
        condition: 'inbox = ? AND at < ?',
        values: [path, beforeMs],
      })
      return hasMore ? 0 : withJitterMs(everyMs, 0.2, random, 'inbox-forget')
    })
  }

  return {
    first<Tx extends Transaction>(tx: Tx, id: string): Joined<Tx, boolean> {
      requireText(`id for the inbox "${name}"`, id, 200)
      node.nameClaims?.assert('inbox', name)
      requireNoReplay(tx, `first() of the inbox "${name}"`)
      const values = [path, id, Math.round(clock.wallMs())]
      function* insertId(dialect: SqlDialect): TransactionPart<boolean> {
        const insert = 'INTO holdfast_inbox (inbox, id, at) VALUES (?, ?, ?)'
        if (dialect === 'mysql') {
          // An upsert that changes nothing counts as a row there, with the flags that clients set.
          return (yield { text: `INSERT IGNORE ${insert}`, values }).changed === 1
        }
        const text = `INSERT ${insert} ON CONFLICT DO NOTHING RETURNING 1 AS noted`
        return (yield { text, values }).rows.length === 1
      }
      const isFirst = join(tx, insertId, node.databaseSchema)
      if (!(isFirst instanceof Promise)) return isFirst
      // An inbox has no lease, so it cannot tell a frozen duplicate from a slow one.
      return reportLongWait(node, `inbox ${name}/${id}`, isFirst) as Joined<Tx, boolean>
    },
    ...lifecycle.running,
    async start() {
      const database = await node.port('database')
      await ensureSchema(node, database, inboxSchema)
      tasks.spawn(`inbox ${name}`, () => cleanupLoop(database))
    },
  }
}
