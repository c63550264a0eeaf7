/**
 * The outbox relay sends committed rows, and then deletes them.
 *
 * A message is sent only after the previous one of its key has been stored. If an old relay overlaps with its successor, both
 * therefore send the same messages in the same order, and the queue deduplicates them by id.
 *
 * Each destination has at most one batch in flight, and the relay reads on without it. So a silent destination holds up no other,
 * and the rest of its backlog stays in the table.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, isHoldfastError, outcomeOf } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { createSizedPages } from '../../../core/primitives/calls/sized-pages.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { SqlValue } from '../../../core/runtime/sql.ts'
import type { DeadRows, KeyedRow } from './dead-rows.ts'
import { resolveDestination } from './destination.ts'
import {
  deleteRows,
  type OutboxRow,
  parseRow,
  selectBySeq,
  selectOldest,
  withServerTime,
} from './outbox-table.ts'
import { trackRowFaults } from './row-faults.ts'
import { parseOrderKey, type StoredRow, sendStored } from './stored-message.ts'
import { selectOtherTargets } from './target-index.ts'

/** The maximum number of rows in one poll. */
export const batchMax = 256
export const retryBackoff = { baseMs: 100, capMs: 30_000, jitter: 'equal' } as const

const jobsOutbox = 'holdfast-jobs'
/** Jobs with one key can go to either of these targets, so the two share their order and their pauses. */
const jobTargets = ['job-inlet/holdfast-jobs', 'job-inlet/holdfast-jobs-2']
const orderedWith = (target: string): readonly string[] =>
  jobTargets.includes(target) ? jobTargets : [target]
const laneOf = (target: string): string => orderedWith(target)[0] as string

/**
 * A round waits briefly for its batches, which saves reading the table beside a healthy destination: twice as long as the last
 * batch has taken, unless that was slow.
 */
const grace = { minMs: 5, slowMs: 20 } as const

export interface Round {
  readonly rowCount: number
  /** It has passed over a destination, or reached its limit. */
  readonly hasLeftRows: boolean
}

export interface Relay {
  /** Starts to send the oldest rows, or those with these sequence numbers. */
  send(isHeld: () => boolean, seqs?: readonly SqlValue[]): Promise<Round>
  /** Whether the last round has read a full page. */
  hasBacklog(): boolean
  /** Throws the database's error if a batch has failed since the last call. */
  throwFailure(): void
  /** Resolves when the batches that are in flight have ended. */
  settled(): Promise<unknown>
  /** This process has become the relay, so the oldest rows may have been sent by the last one. */
  onTakeover(): void
  /** Returns the time until the first paused destination is retried, or `Infinity` if none is paused. */
  pausedMs(): number
  /** Whether rows wait for a paused destination or a held key. */
  hasRowsWaiting(): boolean
  /** Whether a row has a destination that this process cannot send to, although another might. */
  hasUnknownDestination(): boolean
}

/** The rows of one destination that one statement has read. */
interface Batch {
  isHeld(): boolean
  readonly sent: OutboxRow[]
  readonly mayRepeat: boolean
  /** How far this process's wall clock is ahead of the database's. */
  readonly offsetMs: number
  /** From `DeadRows.refresh`. */
  readonly epoch: number
}

interface Pause {
  readonly untilMs: number
  readonly failures: number
  readonly isUnknown: boolean
}

export interface RelayOptions {
  readonly node: HoldfastNode
  readonly name: string
  readonly path: string
  readonly database: Pick<DatabaseStore, 'dialect' | 'run'>
  readonly deadRows: DeadRows
  readonly signal: AbortSignal
  /** Its rows are left to the remote relay. */
  readonly remoteTarget: string | undefined
  /** See `target-index.ts`. */
  readonly hasIndex: boolean
  /** Called when a batch has ended. */
  wake(): void
}

export function createRelay(options: RelayOptions): Relay {
  const { node, name, path, database, deadRows, signal, remoteTarget, hasIndex, wake } = options
  const { dialect } = database
  const { clock, random, timers } = node.runtime
  const { observer, encryption } = node
  const pauses = new Map<string, Pause>()
  const outages = new Map<string, Outage>()
  const faults = trackRowFaults()
  /** By `laneOf`. They never reject. */
  const inFlight = new Map<string, Promise<void>>()
  const lastBatchMs = new Map<string, number>()
  let failure: { readonly error: unknown } | undefined
  /** The lanes in which the last relay cannot have left rows that it has sent. */
  let swept: Set<string> | 'all' = new Set()
  let scannedEpoch = 0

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
    row: KeyedRow,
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
      if (!faults.isRowFault(row, error) || !deadRows.hasRoomFor(row)) {
        pause(row.target, error)
        return 'blocked'
      }
      await deadRows.add(row, error)
      return 'parked'
    }
  }

  /**
   * A row under an unknown secret hides its key, so it blocks all later rows for its target. A forged or damaged row is
   * dead-lettered.
   */
  async function decryptRows(rows: readonly OutboxRow[]): Promise<readonly KeyedRow[]> {
    const readable: KeyedRow[] = []
    const blocked = new Set<string>()
    for (const row of rows) {
      const { target, id } = row
      if (blocked.has(target)) continue
      try {
        const message = encryption.decrypt(row.message, ['outbox', name, target, id])
        readable.push({ ...row, message, key: parseOrderKey(message) })
      } catch (error) {
        if (outcomeOf(error) === 'invalid') await deadRows.add(row, error)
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
    rows: readonly KeyedRow[],
    { isHeld, sent, mayRepeat, offsetMs, epoch }: Batch,
  ): Promise<void> {
    const group = {}
    for (const row of rows) {
      if (!isHeld() || !deadRows.isCurrent(epoch)) return
      if (deadRows.isBehind(row)) {
        await deadRows.addFollower(row, epoch)
        continue
      }
      const isRepeat = mayRepeat || pauses.has(row.target)
      const result = await sendRow(row, { ...row, at: row.at + offsetMs, group }, isRepeat)
      if (result === 'blocked') return
      if (result === 'done') sent.push(row)
    }
  }

  /** Ends the pauses that had expired when these targets were tried. Another relay may have sent what a pause was for. */
  function resume(targets: Iterable<string>, triedAtMs: number): void {
    for (const target of targets) {
      if ((pauses.get(target)?.untilMs ?? 0) > triedAtMs) continue
      pauses.delete(target)
      outages.get(target)?.recovered()
    }
  }

  async function sendBatch(rows: readonly OutboxRow[], batch: Batch): Promise<void> {
    const { sent } = batch
    const groups = [...groupByKey(await decryptRows(rows)).values()]
    const results = await Promise.allSettled(groups.map((group) => sendInOrder(group, batch)))
    // If this fails they are sent again, under the same ids.
    if (sent.length > 0) await database.run(deleteRows(dialect, path, sent))
    for (const result of results) if (result.status === 'rejected') throw result.reason
    observer.count('outboxSent', { outbox: name }, sent.length)
  }

  /** @returns how long the round may wait for it. */
  function startBatch(
    lane: string,
    rows: readonly OutboxRow[],
    round: Pick<Batch, 'isHeld' | 'offsetMs' | 'epoch'>,
  ): number {
    const startMs = clock.monotonicMs()
    const sweeping = swept
    const mayRepeat = sweeping !== 'all' && !sweeping.has(lane)
    const isRetry = orderedWith(lane).some((target) => pauses.has(target))
    function onSent(): void {
      if (sweeping !== 'all') sweeping.add(lane)
      resume(orderedWith(lane), startMs)
    }
    function onFailed(error: unknown): void {
      failure ??= { error }
    }
    function onEnded(): void {
      inFlight.delete(lane)
      lastBatchMs.set(lane, clock.monotonicMs() - startMs)
      wake()
    }
    const sending = sendBatch(rows, { ...round, mayRepeat, sent: [] })
    inFlight.set(lane, sending.then(onSent, onFailed).then(onEnded))
    const lastMs = lastBatchMs.get(lane) ?? 0
    return isRetry || lastMs > grace.slowMs ? 0 : Math.max(grace.minMs, 2 * lastMs)
  }

  function throwFailure(): void {
    if (failure === undefined) return
    const { error } = failure
    failure = undefined
    throw error
  }

  const readPage = createSizedPages<Readonly<Record<string, unknown>>>(
    batchMax,
    ({ message }) => (message as string | Uint8Array).length,
  )
  let hasBacklog = false

  function selectRows(skipped: readonly string[], limit: number) {
    const columns = withServerTime(dialect)
    // The index does not order the rows of the two job targets together.
    const hasJobs = name === jobsOutbox && !jobTargets.some((target) => skipped.includes(target))
    return hasIndex && skipped.length > 0 && !hasJobs
      ? selectOtherTargets(dialect, path, skipped, { columns, limit })
      : selectOldest(path, skipped, { columns, limit })
  }

  async function readRows(skipped: readonly string[], seqs: readonly SqlValue[] | undefined) {
    if (seqs === undefined)
      return readPage(async (limit) => (await database.run(selectRows(skipped, limit))).rows)
    const { rows } = await database.run(selectBySeq(path, seqs, withServerTime(dialect)))
    return { rows, isFull: false }
  }

  return {
    async send(isHeld, seqs) {
      const epoch = await deadRows.refresh()
      // Rows have returned from the dead letters, and go first.
      if (seqs !== undefined && epoch !== scannedEpoch) return { rowCount: 0, hasLeftRows: true }
      scannedEpoch = epoch
      const nowMs = clock.monotonicMs()
      const paused = [...pauses].filter(([, { untilMs }]) => untilMs > nowMs)
      const held = [...paused.map(([target]) => target), ...inFlight.keys()].flatMap(orderedWith)
      const skipped = remoteTarget === undefined ? held : [...held, remoteTarget]
      const { rows: rawRows, isFull } = await readRows(skipped, seqs)
      hasBacklog = isFull
      const readMs = clock.monotonicMs() - nowMs
      const serverMs = rawRows[0]?.now_ms
      // It includes the time of the response, so a row can only seem younger than it is.
      const offsetMs = serverMs === undefined ? 0 : clock.wallMs() - Number(serverMs)
      const found = rawRows.map(parseRow).sort((one, other) => Number(one.seq) - Number(other.seq))
      const rows = found.filter(({ target }) => !skipped.includes(target))
      const lanes = groupBy(rows, ({ target }) => laneOf(target))
      const waitsMs = [...lanes].map(([lane, own]) =>
        startBatch(lane, own, { isHeld, offsetMs, epoch }),
      )
      if (seqs === undefined && !isFull) {
        const isEmpty = (target: string): boolean =>
          !held.includes(target) && !lanes.has(laneOf(target))
        resume([...pauses.keys()].filter(isEmpty), nowMs)
        if (held.length === 0) swept = 'all'
      }
      // Without the index, each read beside a batch scans the backlog of that destination.
      const waitMs = hasIndex && isFull ? 0 : Math.max(...waitsMs, hasIndex ? 0 : 4 * readMs)
      if (lanes.size > 0 && waitMs > 0) {
        const batches = [...lanes.keys()].map((lane) => inFlight.get(lane))
        await settledWithin(timers, Math.ceil(waitMs), Promise.all(batches))
      }
      const passesOver = seqs ? found.some(({ target }) => held.includes(target)) : held.length > 0
      return { rowCount: rows.length, hasLeftRows: isFull || passesOver }
    },
    hasBacklog: () => hasBacklog,
    settled: () => Promise.all(inFlight.values()),
    throwFailure,
    onTakeover() {
      swept = new Set()
      deadRows.invalidate()
    },
    pausedMs() {
      const waiting = [...pauses].filter(([target]) => !inFlight.has(laneOf(target)))
      const endTimes = waiting.map(([, { untilMs }]) => untilMs)
      return Math.max(0, Math.min(...endTimes) - clock.monotonicMs())
    },
    hasRowsWaiting: () => pauses.size > 0 || deadRows.holdsAny,
    hasUnknownDestination: () => [...pauses.values()].some(({ isUnknown }) => isUnknown),
  }
}

/** Groups the rows that must be sent sequentially: those with the same target and key. A row without a key is its own group. */
function groupByKey(rows: readonly KeyedRow[]): ReadonlyMap<string, readonly KeyedRow[]> {
  return groupBy(rows, ({ seq, target, key }) =>
    key === undefined ? `#${seq}` : JSON.stringify([laneOf(target), key]),
  )
}

function groupBy<Row>(rows: readonly Row[], keyOf: (row: Row) => string): Map<string, Row[]> {
  const groups = new Map<string, Row[]>()
  for (const row of rows) {
    const key = keyOf(row)
    const existing = groups.get(key)
    if (existing === undefined) groups.set(key, [row])
    else existing.push(row)
  }
  return groups
}
