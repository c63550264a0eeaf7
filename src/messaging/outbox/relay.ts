/**
 * The outbox relay: sends what committed transactions have left, and deletes it once it is sent.
 *
 * Order: of one key, a message leaves only after the one before it was stored by its queue. So two relays at once,
 * while an old one has not noticed that it is over, send the same in the same order, and the queue keeps each id once.
 */

import { ConfigurationError, isHoldfastError, isRefusal, outcomeOf } from '../../errors.ts'
import { causedBy, type TraceHeaders } from '../../observability/tracing/propagation.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import type { SqlValue } from '../../runtime/sql.ts'
import { type Destination, destinationOf, type SentLater } from './destination.ts'
import {
  deleteRows,
  moveRow,
  numberedRows,
  type OutboxRow,
  oldestRows,
  rowOf,
} from './outbox-table.ts'

/** Rows of one look. */
export const batchMax = 256
const pauseAfterFailure = { baseMs: 100, capMs: 30_000, jitter: 'equal' } as const

export interface Relay {
  /** Sends the oldest, or the rows with these numbers. @returns how many were found. */
  send(isHeld: () => boolean, numbers?: readonly SqlValue[]): Promise<number>
  /** How long until the first queue that was left alone is tried again. `Infinity` if there is none. */
  pausedMs(): number
  /** Has this process met a queue that it has not defined? Another may know it. */
  lacksQueue(): boolean
}

interface Pause {
  readonly untilMs: number
  readonly failures: number
  readonly isUnknown: boolean
}

export function outboxRelay(
  node: HoldfastNode,
  name: string,
  path: string,
  database: DatabaseStore,
): Relay {
  const { clock, random } = node.runtime
  const { observer, encryption } = node
  const pauses = new Map<string, Pause>()

  function pause(target: string, error: unknown): void {
    const known = pauses.get(target)
    // Of all that fail in one round the first one counts.
    if (known !== undefined && known.untilMs > clock.monotonicMs()) return
    const failures = (known?.failures ?? 0) + 1
    const pauseMs = backoffMs(pauseAfterFailure, random, 'outbox-pause', failures)
    const isUnknown = isHoldfastError(error) && error.code === 'configuration'
    pauses.set(target, { untilMs: clock.monotonicMs() + pauseMs, failures, isUnknown })
    observer.event('outboxBlocked', {
      outbox: name,
      to: target,
      error: String(error),
      retryMs: Math.round(pauseMs),
    })
  }

  /** @returns `done`: it is sent. `blocked`: those behind it must wait. */
  async function sendRow(row: OutboxRow): Promise<'done' | 'parked' | 'blocked'> {
    try {
      await sendStored(node, destinationOf(node, row.target), row)
      return 'done'
    } catch (error) {
      const isFinal = isRefusal(error) || outcomeOf(error) === 'invalid'
      if (!isFinal || (isHoldfastError(error) && error.code === 'configuration')) {
        pause(row.target, error)
        return 'blocked'
      }
      await park(row, error)
      return 'parked'
    }
  }

  async function park({ seq, target, id }: OutboxRow, error: unknown): Promise<void> {
    const reason = String(error).slice(0, 4_096)
    const stored = encryption.encrypt(reason, ['reason', path])
    await database.run(moveRow(path, `${path}.dead`, seq, stored))
    observer.event('outboxMessageParked', { outbox: name, to: target, id, error: reason })
  }

  /** A row of an unknown secret hides its key, so all behind it to the same target wait. A forged one is parked. */
  async function decrypted(rows: readonly OutboxRow[]): Promise<readonly OutboxRow[]> {
    const readable: OutboxRow[] = []
    const blocked = new Set<string>()
    for (const row of rows) {
      const { target, id, message } = row
      if (blocked.has(target)) continue
      try {
        readable.push({
          ...row,
          message: encryption.decrypt(message, ['outbox', name, target, id]),
        })
      } catch (error) {
        if (outcomeOf(error) === 'invalid') await park(row, error)
        else {
          blocked.add(target)
          // As with a queue that is not defined here, another process may do better.
          pause(target, new ConfigurationError((error as Error).message))
        }
      }
    }
    return readable
  }

  async function sendInOrder(
    rows: readonly OutboxRow[],
    isHeld: () => boolean,
    sent: SqlValue[],
  ): Promise<void> {
    for (const row of rows) {
      if (!isHeld()) return
      const end = await sendRow(row)
      if (end === 'blocked') return
      if (end === 'done') sent.push(row.seq)
    }
  }

  return {
    async send(isHeld, numbers) {
      const nowMs = clock.monotonicMs()
      const paused = [...pauses].filter(([, { untilMs }]) => untilMs > nowMs)
      const targets = paused.map(([target]) => target)
      const { rows: found } = await database.run(
        numbers ? numberedRows(path, numbers) : oldestRows(path, targets, { limit: batchMax }),
      )
      const rows = found.map(rowOf)
      const sent: SqlValue[] = []
      const groups = [...inOrder(await decrypted(rows)).values()]
      const ends = await Promise.allSettled(groups.map((group) => sendInOrder(group, isHeld, sent)))
      // If this fails they are sent again, under the same ids.
      if (sent.length > 0) await database.run(deleteRows(path, sent))
      for (const end of ends) if (end.status === 'rejected') throw end.reason
      observer.count('outboxSent', { outbox: name }, sent.length)
      // Another relay may have sent what a pause was for.
      const tried = rows.length < batchMax ? [...pauses.keys()] : rows.map(({ target }) => target)
      for (const target of tried) {
        const since = pauses.get(target)
        if (since !== undefined && since.untilMs <= nowMs) pauses.delete(target)
      }
      return rows.length
    },
    pausedMs() {
      const ends = [...pauses.values()].map(({ untilMs }) => untilMs)
      return Math.max(0, Math.min(...ends) - clock.monotonicMs())
    },
    lacksQueue: () => [...pauses.values()].some(({ isUnknown }) => isUnknown),
  }
}

/** What belongs to one key of one target leaves one after the other; what has no key leaves at once. */
function inOrder(rows: readonly OutboxRow[]): ReadonlyMap<string, readonly OutboxRow[]> {
  const groups = new Map<string, OutboxRow[]>()
  for (const row of rows) {
    const { options } = JSON.parse(row.message) as StoredMessage
    const group =
      options.key === undefined ? `#${row.seq}` : JSON.stringify([row.target, options.key])
    const known = groups.get(group)
    if (known === undefined) groups.set(group, [row])
    else known.push(row)
  }
  return groups
}

export interface StoredMessage {
  readonly payload: unknown
  readonly options: SentLater
  readonly trace?: TraceHeaders
}

/** Sends it in the trace of the transaction that wrote it. A delay counts from the call of `send`, not from here. */
export function sendStored(
  { runtime, observer }: HoldfastNode,
  to: Destination<unknown>,
  row: Pick<OutboxRow, 'id' | 'message' | 'at'>,
): Promise<unknown> {
  const nowMs = runtime.clock.wallMs()
  const { payload, options, trace } = JSON.parse(row.message) as StoredMessage
  const { delayMs = 0, ...others } = options
  const leftMs = Math.max(0, Math.round(delayMs - Math.max(0, nowMs - row.at)))
  const span = causedBy(trace, 'consumer', { 'messaging.message.id': row.id })
  return observer.span(`relay ${to.name}`, span, () =>
    to.send(payload, { ...others, id: row.id, ...(leftMs === 0 ? {} : { delayMs: leftMs }) }),
  )
}
