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
import { formatReason } from '../dispatch/failure-reason.ts'
import { resolveDestination } from './destination.ts'
import {
  deleteRows,
  moveRow,
  type OutboxRow,
  parseRow,
  selectBySeq,
  selectOldest,
  withServerTime,
} from './outbox-table.ts'
import { trackRowFaults } from './row-faults.ts'
import { parseOrderKey, type StoredRow, sendStored } from './stored-message.ts'

/** The maximum number of rows in one poll. */
export const batchMax = 256
export const retryBackoff = { baseMs: 100, capMs: 30_000, jitter: 'equal' } as const

/** Jobs with one key can go to either of these targets, so the two share their order and their pauses. */
const jobTargets = ['job-inlet/holdfast-jobs', 'job-inlet/holdfast-jobs-2']
const orderedWith = (target: string): readonly string[] =>
  jobTargets.includes(target) ? jobTargets : [target]

export interface Relay {
  /**
   * Sends the oldest rows, or those with these sequence numbers.
   * @returns how many rows it found.
   */
  send(isHeld: () => boolean, seqs?: readonly SqlValue[]): Promise<number>
  deadLetter(row: OutboxRow, error: unknown): Promise<void>
  /** This process has become the relay, so the oldest rows may have been sent by the last one. */
  onTakeover(): void
  /** Returns the time until the first paused destination is retried, or `Infinity` if none is paused. */
  pausedMs(): number
  /** Whether a row has a destination that this process cannot send to, although another might. */
  hasUnknownDestination(): boolean
}

interface ReadableRow extends OutboxRow {
  readonly key: string | undefined
}

/** The rows that one statement has read. */
interface Round {
  isHeld(): boolean
  readonly sent: OutboxRow[]
  readonly mayRepeat: boolean
  /** How far this process's wall clock is ahead of the database's. */
  readonly offsetMs: number
}

interface Pause {
  readonly untilMs: number
  readonly failures: number
  readonly isUnknown: boolean
}

/** @param remoteTarget its rows are left to the remote relay. */
export function createRelay(
  node: HoldfastNode,
  name: string,
  path: string,
  database: Pick<DatabaseStore, 'dialect' | 'run'>,
  signal: AbortSignal,
  remoteTarget?: string,
): Relay {
  const { clock, random } = node.runtime
  const { observer, encryption } = node
  const pauses = new Map<string, Pause>()
  const outages = new Map<string, Outage>()
  const faults = trackRowFaults()
  /** The next round may find rows that were sent and not deleted. */
  let mayHaveSentRows = true

  function getOutage(to: string): Outage {
    const task = `the relay of outbox "${name}" to ${to}`
    const options = { task, fields: { outbox: name, to }, failedEvent: 'outboxBlocked', signal }
    const existing = outages.get(to) ?? trackOutage(node, options)
    outages.set(to, existing)
    return existing
  }

  function pause(target: string, error: unknown): void {
    const existing = pauses.get(target)
    // Only the first failure of a round extends the backoff.
    if (existing !== undefined && existing.untilMs > clock.monotonicMs()) return
    const failures = (existing?.failures ?? 0) + 1
    const pauseMs = backoffMs(retryBackoff, random, 'outbox-pause', failures)
    const isUnknown = isHoldfastError(error) && error.code === 'configuration'
    pauses.set(target, { untilMs: clock.monotonicMs() + pauseMs, failures, isUnknown })
    getOutage(target).failed(error, { retryMs: Math.round(pauseMs) })
  }

  /** @returns `done` if it was sent, `parked` if it was dead-lettered, and `blocked` if later rows must wait. */
  async function sendRow(
    row: OutboxRow,
    message: StoredRow,
    mayRepeat: boolean,
  ): Promise<'done' | 'parked' | 'blocked'> {
    try {
      const targetOutage = getOutage(row.target)
      await targetOutage.watch(
        sendStored(node, resolveDestination(node, row.target), message, mayRepeat),
      )
      faults.onAccepted(row)
      return 'done'
    } catch (error) {
      if (!faults.isRowFault(row, error)) {
        pause(row.target, error)
        return 'blocked'
      }
      await deadLetter(row, error)
      return 'parked'
    }
  }

  async function deadLetter(row: OutboxRow, error: unknown): Promise<void> {
    const { target, id } = row
    const reason = formatReason(error)
    const stored = encryption.encrypt(reason, ['reason', path])
    await database.run(moveRow(database.dialect, path, `${path}.dead`, row, stored))
    observer.event('outboxMessageParked', { outbox: name, to: target, id, ...errorFields(error) })
  }

  /**
   * A row under an unknown secret hides its key, so it blocks all later rows for its target. A forged or damaged row is
   * dead-lettered.
   */
  async function decryptRows(rows: readonly OutboxRow[]): Promise<readonly ReadableRow[]> {
    const readable: ReadableRow[] = []
    const blocked = new Set<string>()
    for (const row of rows) {
      const { target, id } = row
      if (blocked.has(target)) continue
      try {
        const message = encryption.decrypt(row.message, ['outbox', name, target, id])
        readable.push({ ...row, message, key: parseOrderKey(message) })
      } catch (error) {
        if (outcomeOf(error) === 'invalid') await deadLetter(row, error)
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
    { isHeld, sent, mayRepeat, offsetMs }: Round,
  ): Promise<void> {
    const group = {}
    for (const row of rows) {
      if (!isHeld()) return
      const isRepeat = mayRepeat || pauses.has(row.target)
      const result = await sendRow(row, { ...row, at: row.at + offsetMs, group }, isRepeat)
      if (result === 'blocked') return
      if (result === 'done') sent.push(row)
    }
  }

  return {
    async send(isHeld, seqs) {
      const nowMs = clock.monotonicMs()
      const paused = [...pauses].filter(([, { untilMs }]) => untilMs > nowMs)
      const targets = paused.flatMap(([target]) => orderedWith(target))
      if (remoteTarget !== undefined) targets.push(remoteTarget)
      const select = seqs
        ? selectBySeq(path, seqs)
        : selectOldest(path, targets, { limit: batchMax })
      const { rows: rawRows } = await database.run(withServerTime(database.dialect, select))
      const serverMs = rawRows[0]?.now_ms
      // It includes the time of the response, so a row can only seem younger than it is.
      const offsetMs = serverMs === undefined ? 0 : clock.wallMs() - Number(serverMs)
      const mayRepeat = mayHaveSentRows
      mayHaveSentRows = true
      const rows = rawRows.map(parseRow).filter(({ target }) => target !== remoteTarget)
      const sent: OutboxRow[] = []
      const groups = [...groupByKey(await decryptRows(rows)).values()]
      const results = await Promise.allSettled(
        groups.map((group) => sendInOrder(group, { isHeld, sent, mayRepeat, offsetMs })),
      )
      // If this fails they are sent again, under the same ids.
      if (sent.length > 0) await database.run(deleteRows(database.dialect, path, sent))
      for (const result of results) if (result.status === 'rejected') throw result.reason
      mayHaveSentRows = false
      observer.count('outboxSent', { outbox: name }, sent.length)
      // Another relay may have sent what a pause was for.
      const tried = rows.length < batchMax ? [...pauses.keys()] : rows.map(({ target }) => target)
      for (const target of tried) {
        const current = pauses.get(target)
        if (current !== undefined && current.untilMs <= nowMs) pauses.delete(target)
      }
      for (const [target, targetOutage] of outages)
        if (!pauses.has(target)) targetOutage.recovered()
      return rows.length
    },
    deadLetter,
    onTakeover() {
      mayHaveSentRows = true
    },
    pausedMs() {
      const endTimes = [...pauses.values()].map(({ untilMs }) => untilMs)
      return Math.max(0, Math.min(...endTimes) - clock.monotonicMs())
    },
    hasUnknownDestination: () => [...pauses.values()].some(({ isUnknown }) => isUnknown),
  }
}

/** Groups the rows that must be sent sequentially: those with the same target and key. A row without a key is its own group. */
function groupByKey(rows: readonly ReadableRow[]): ReadonlyMap<string, readonly OutboxRow[]> {
  const groups = new Map<string, OutboxRow[]>()
  for (const row of rows) {
    const group =
      row.key === undefined ? `#${row.seq}` : JSON.stringify([orderedWith(row.target), row.key])
    const existing = groups.get(group)
    if (existing === undefined) groups.set(group, [row])
    else existing.push(row)
  }
  return groups
}
