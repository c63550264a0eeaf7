/**
 * An inbox: notes in the user's own transaction which messages have taken effect, so that a repeat changes nothing.
 *
 * Promised: for one id `first` is true in at most one transaction that commits. The note goes in before the effect and
 * by insertion, never "look, then insert": two deliveries at once would both look and see nothing.
 * Not promised: anything about what is not in the transaction, as e-mails and calls are; and nothing for a repeat that
 * comes later than `retainMs`.
 */

import { ClosedError, outcomeOf } from '../../errors.ts'
import { requireInteger, requireNode, requireOptions, requireText } from '../../ports/arguments.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import type {
  Joined,
  PartStatement,
  PartTables,
  Transaction,
  TransactionPart,
} from '../../ports/transaction.ts'
import { join } from '../../primitives/join/join.ts'
import { spreadMs } from '../../runtime/backoff.ts'
import type { SqlSchema } from '../../runtime/migrations/sql-schema.ts'
import { ensureSchema } from '../../runtime/migrations/sql-target.ts'
import { sleep } from '../../runtime/sleep.ts'

export interface InboxOptions {
  /**
   * How long is an id remembered? Longer than a message can come again, a redrive by an operator included. 60_000 to
   * 31_536_000_000 (a year). Default 604_800_000 (7 days).
   */
  readonly retainMs?: number
}

export interface Inbox {
  /**
   * Is this the first time? Notes the id in your transaction: write the effect in the same one. A transaction that
   * notes the same id at the same time makes this one wait until it has ended.
   * @param id 1 to 200 characters, as the delivery has it.
   */
  first<Tx extends Transaction>(tx: Tx, id: string): Joined<Tx, boolean>
}

/** Names and ids are compared exactly, so they are bytes in MariaDB. `at` is a wall clock, for forgetting only. */
export const inboxTables: PartTables = {
  postgres: [
    `
CREATE TABLE IF NOT EXISTS holdfast_inbox (
  inbox TEXT COLLATE "C" NOT NULL,
  id TEXT COLLATE "C" NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (inbox, id)
)`,
    'CREATE INDEX IF NOT EXISTS holdfast_inbox_age ON holdfast_inbox (inbox, at)',
  ],
  mysql: [
    `
CREATE TABLE IF NOT EXISTS holdfast_inbox (
  inbox VARBINARY(900) NOT NULL,
  id VARBINARY(800) NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (inbox, id),
  KEY holdfast_inbox_age (inbox, at)
) ENGINE=InnoDB`,
  ],
  sqlite: [
    `
CREATE TABLE IF NOT EXISTS holdfast_inbox (
  inbox TEXT NOT NULL,
  id TEXT NOT NULL,
  at INTEGER NOT NULL,
  PRIMARY KEY (inbox, id)
) WITHOUT ROWID`,
    'CREATE INDEX IF NOT EXISTS holdfast_inbox_age ON holdfast_inbox (inbox, at)',
  ],
}

export const inboxSchema: SqlSchema = { name: 'inbox', baseline: inboxTables, migrations: [] }

const weekMs = 604_800_000
/** Deleted in one statement: small enough to hold up nobody. */
const forgottenMax = 1_000

/** Defines an inbox: a name for whoever must not repeat, such as `billing`. Opens nothing. */
export function inbox(node: HoldfastNode, name: string, options: InboxOptions = {}): Inbox {
  requireNode(node)
  requireText('name of the inbox', name, 100)
  requireOptions(`options of the inbox "${name}"`, options)
  const { retainMs = weekMs } = options
  requireInteger(`retainMs of the inbox "${name}"`, retainMs, 60_000, 31_536_000_000)
  return node.part('inbox', name, options, () => inboxPart(node, name, retainMs))
}

function inboxPart(node: HoldfastNode, name: string, retainMs: number): Inbox & Part {
  const { clock, random, timers, tasks } = node.runtime
  const over = new AbortController()
  const path = `${node.namespace}/${name}`

  async function forgetForever(database: DatabaseStore): Promise<void> {
    const everyMs = Math.min(retainMs / 4, 3_600_000)
    while (!over.signal.aborted) {
      await forget(database).catch((error: unknown) => {
        if (outcomeOf(error) === 'invalid') throw error
        node.observer.event('inboxNotForgotten', { inbox: name, error: String(error) })
      })
      const pauseMs = spreadMs(everyMs, 0.2, random, 'inbox-forget')
      await sleep(timers, pauseMs, { signal: over.signal, background: true }).catch(() => {})
    }
  }

  async function forget(database: DatabaseStore): Promise<void> {
    const beforeMs = Math.round(clock.wallMs()) - retainMs
    let forgotten = forgottenMax
    while (forgotten === forgottenMax && !over.signal.aborted) {
      forgotten = (await database.run(forgetOld(database.dialect, path, beforeMs))).changed
    }
  }

  const stop = async (): Promise<void> => {
    over.abort(new ClosedError(`the node stops, and with it the inbox "${name}"`))
  }
  return {
    first<Tx extends Transaction>(tx: Tx, id: string): Joined<Tx, boolean> {
      requireText(`id for the inbox "${name}"`, id, 200)
      const values = [path, id, Math.round(clock.wallMs())]
      return join(tx, function* (dialect): TransactionPart<boolean> {
        const insert = 'INTO holdfast_inbox (inbox, id, at) VALUES (?, ?, ?)'
        if (dialect === 'mysql') {
          // An upsert that changes nothing counts as a row there, with the flags that clients set.
          return (yield { text: `INSERT IGNORE ${insert}`, values }).changed === 1
        }
        const text = `INSERT ${insert} ON CONFLICT DO NOTHING RETURNING 1 AS noted`
        return (yield { text, values }).rows.length === 1
      })
    },
    signal: over.signal,
    async start() {
      const database = await node.port('database')
      await ensureSchema(node, database, inboxSchema)
      tasks.spawn(`inbox ${name}`, () => forgetForever(database))
    },
    stop,
    [Symbol.asyncDispose]: stop,
  }
}

function forgetOld(
  dialect: DatabaseStore['dialect'],
  path: string,
  beforeMs: number,
): PartStatement {
  const old = `FROM holdfast_inbox WHERE inbox = ? AND at < ?`
  const values = [path, beforeMs]
  if (dialect === 'mysql') return { text: `DELETE ${old} LIMIT ${forgottenMax}`, values }
  return {
    text: `DELETE FROM holdfast_inbox WHERE (inbox, id) IN
      (SELECT inbox, id ${old} LIMIT ${forgottenMax}) RETURNING 1 AS gone`,
    values,
  }
}
