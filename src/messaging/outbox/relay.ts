/**
 * The outbox relay sends committed rows, and then deletes them.
 *
 * A message is sent only after the previous one of its key has been stored. If an old relay overlaps with its successor, both
 * therefore send the same messages in the same order, and the queue deduplicates them by id.
 */

import { errorFields, errorMessage } from '../../errors/describe-error.ts'
import { ConfigurationError, isHoldfastError, outcomeOf } from '../../errors.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { type Outage, trackOutage } from '../../runtime/lifecycle/outage.ts'
import type { SqlValue } from '../../runtime/sql.ts'
import { reasonOf } from '../dispatch/failure-reason.ts'
import { destinationOf } from './destination.ts'
import {
  deleteRows,
  moveRow,
  numberedRows,
  type OutboxRow,
  oldestRows,
  rowOf,
} from './outbox-table.ts'
import { rowFaults } from './row-faults.ts'
import { orderKeyOf, sendStored } from './stored-message.ts'

/** The maximum number of rows in one poll. */
export const batchMax = 256
const pauseAfterFailure = { baseMs: 100, capMs: 30_000, jitter: 'equal' } as const

export interface Relay {
  /**
   * Sends the oldest rows, or those with these sequence numbers.
   * @returns how many rows it found.
   */
  send(isHeld: () => boolean, numbers?: readonly SqlValue[]): Promise<number>
  /** This process has become the relay, so the oldest rows may have been sent by the last one. */
  tookOver(): void
  /** Returns the time until the first paused destination is retried, or `Infinity` if none is paused. */
  pausedMs(): number
  /** Whether a row has a destination that this process cannot send to, although another might. */
  lacksQueue(): boolean
}

interface ReadableRow extends OutboxRow {
  readonly key: string | undefined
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
  database: Pick<DatabaseStore, 'run'>,
  signal: AbortSignal,
): Relay {
  const { clock, random } = node.runtime
  const { observer, encryption } = node
  const pauses = new Map<string, Pause>()
  const outages = new Map<string, Outage>()
  const faults = rowFaults()
  /** The next round may find rows that were sent and not deleted. */
  let isInDoubt = true

  function outageOf(to: string): Outage {
    const task = `the relay of outbox "${name}" to ${to}`
    const options = { task, fields: { outbox: name, to }, failedEvent: 'outboxBlocked', signal }
    const known = outages.get(to) ?? trackOutage(node, options)
    outages.set(to, known)
    return known
  }

  function pause(target: string, error: unknown): void {
    const known = pauses.get(target)
    // Only the first failure of a round extends the backoff.
    if (known !== undefined && known.untilMs > clock.monotonicMs()) return
    const failures = (known?.failures ?? 0) + 1
    const pauseMs = backoffMs(pauseAfterFailure, random, 'outbox-pause', failures)
    const isUnknown = isHoldfastError(error) && error.code === 'configuration'
    pauses.set(target, { untilMs: clock.monotonicMs() + pauseMs, failures, isUnknown })
    outageOf(target).failed(error, { retryMs: Math.round(pauseMs) })
  }

  /** @returns `done` if it was sent, `parked` if it was dead-lettered, and `blocked` if later rows must wait. */
  async function sendRow(
    row: OutboxRow,
    mayRepeat: boolean,
  ): Promise<'done' | 'parked' | 'blocked'> {
    try {
      const sending = outageOf(row.target)
      await sending.watch(sendStored(node, destinationOf(node, row.target), row, mayRepeat))
      faults.accepted(row)
      return 'done'
    } catch (error) {
      if (!faults.isOfRow(row, error)) {
        pause(row.target, error)
        return 'blocked'
      }
      await park(row, error)
      return 'parked'
    }
  }

  async function park({ seq, target, id }: OutboxRow, error: unknown): Promise<void> {
    const reason = reasonOf(error)
    const stored = encryption.encrypt(reason, ['reason', path])
    await database.run(moveRow(path, `${path}.dead`, seq, stored))
    observer.event('outboxMessageParked', { outbox: name, to: target, id, ...errorFields(error) })
  }

  /**
   * A row under an unknown secret hides its key, so it blocks all later rows for its target. A forged or damaged row is
   * dead-lettered.
   */
  async function decrypted(rows: readonly OutboxRow[]): Promise<readonly ReadableRow[]> {
    const readable: ReadableRow[] = []
    const blocked = new Set<string>()
    for (const row of rows) {
      const { target, id } = row
      if (blocked.has(target)) continue
      try {
        const message = encryption.decrypt(row.message, ['outbox', name, target, id])
        readable.push({ ...row, message, key: orderKeyOf(message) })
      } catch (error) {
        if (outcomeOf(error) === 'invalid') await park(row, error)
        else {
          blocked.add(target)
          // As with a queue that is not defined here, another process may do better.
          pause(target, new ConfigurationError(errorMessage(error), { cause: error }))
        }
      }
    }
    return readable
  }

  async function sendInOrder(
    rows: readonly OutboxRow[],
    isHeld: () => boolean,
    sent: SqlValue[],
    mayRepeat: boolean,
  ): Promise<void> {
    for (const row of rows) {
      if (!isHeld()) return
      const end = await sendRow(row, mayRepeat || pauses.has(row.target))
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
      const mayRepeat = isInDoubt
      isInDoubt = true
      const rows = found.map(rowOf)
      const sent: SqlValue[] = []
      const groups = [...inOrder(await decrypted(rows)).values()]
      const ends = await Promise.allSettled(
        groups.map((group) => sendInOrder(group, isHeld, sent, mayRepeat)),
      )
      // If this fails they are sent again, under the same ids.
      if (sent.length > 0) await database.run(deleteRows(path, sent))
      for (const end of ends) if (end.status === 'rejected') throw end.reason
      isInDoubt = false
      observer.count('outboxSent', { outbox: name }, sent.length)
      // Another relay may have sent what a pause was for.
      const tried = rows.length < batchMax ? [...pauses.keys()] : rows.map(({ target }) => target)
      for (const target of tried) {
        const since = pauses.get(target)
        if (since !== undefined && since.untilMs <= nowMs) pauses.delete(target)
      }
      for (const [target, sending] of outages) if (!pauses.has(target)) sending.recovered()
      return rows.length
    },
    tookOver() {
      isInDoubt = true
    },
    pausedMs() {
      const ends = [...pauses.values()].map(({ untilMs }) => untilMs)
      return Math.max(0, Math.min(...ends) - clock.monotonicMs())
    },
    lacksQueue: () => [...pauses.values()].some(({ isUnknown }) => isUnknown),
  }
}

/** Groups the rows that must be sent sequentially: those with the same target and key. A row without a key is its own group. */
function inOrder(rows: readonly ReadableRow[]): ReadonlyMap<string, readonly OutboxRow[]> {
  const groups = new Map<string, OutboxRow[]>()
  for (const row of rows) {
    const group = row.key === undefined ? `#${row.seq}` : JSON.stringify([row.target, row.key])
    const known = groups.get(group)
    if (known === undefined) groups.set(group, [row])
    else known.push(row)
  }
  return groups
}
