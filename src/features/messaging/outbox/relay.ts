/**
 * The outbox relay sends committed rows, and then deletes them.
 *
 * A message is sent only after the previous one of its key has been stored. If an old relay overlaps with its successor, both
 * therefore send the same messages in the same order, and the queue deduplicates them by id.
 *
 * Each destination has at most one batch in flight, and the relay reads on without it. So a silent destination holds up no other,
 * and the rest of its backlog stays in the table.
 *
 * A target is the stored name of a destination. A lane is a target, or the targets that must stay in order with each other.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, outcomeOf } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { createSizedPages } from '../../../core/primitives/calls/sized-pages.ts'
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
import { TargetPauses } from './target-pauses.ts'

/** The maximum number of rows in one poll. */
export const batchMax = 256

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

export class Relay {
  readonly #options: RelayOptions
  readonly #pauses: TargetPauses
  readonly #faults = trackRowFaults()
  readonly #readPage = createSizedPages<Readonly<Record<string, unknown>>>(
    batchMax,
    ({ message }) => (message as string | Uint8Array).length,
  )
  /** By `laneOf`. They never reject. */
  readonly #inFlight = new Map<string, Promise<void>>()
  readonly #lastBatchMs = new Map<string, number>()
  #failure: { readonly error: unknown } | undefined
  /**
   * The lanes that this relay has sent a batch of, or found empty. In any other, the oldest rows may be repeats that
   * the previous relay has sent and not deleted.
   */
  #swept: Set<string> | 'all' = new Set()
  /** The epoch of the dead letters in which the table was last read from its oldest row. */
  #scannedEpoch = 0
  #hasBacklog = false

  constructor(options: RelayOptions) {
    this.#options = options
    this.#pauses = new TargetPauses(options.node, options.name, options.signal)
  }

  /** Starts to send the oldest rows, or those with these sequence numbers. */
  async send(isHeld: () => boolean, seqs?: readonly SqlValue[]): Promise<Round> {
    const { node, deadRows, remoteTarget, hasIndex } = this.#options
    const { clock, timers } = node.runtime
    const epoch = await deadRows.refresh()
    // Rows have returned from the dead letters, and go first.
    if (seqs !== undefined && epoch !== this.#scannedEpoch)
      return { rowCount: 0, hasLeftRows: true }
    this.#scannedEpoch = epoch

    const startMs = clock.monotonicMs()
    const busy = this.#busyTargets(startMs)
    const skipped = remoteTarget === undefined ? busy : [...busy, remoteTarget]
    const { rows: rawRows, isFull } = await this.#readRows(skipped, seqs)
    this.#hasBacklog = isFull
    const readMs = clock.monotonicMs() - startMs
    const serverMs = rawRows[0]?.now_ms
    // It includes the time of the response, so a row can only seem younger than it is.
    const offsetMs = serverMs === undefined ? 0 : clock.wallMs() - Number(serverMs)
    const found = rawRows.map(parseRow).sort((one, other) => Number(one.seq) - Number(other.seq))
    const rows = found.filter(({ target }) => !skipped.includes(target))

    const lanes = Map.groupBy(rows, ({ target }) => laneOf(target))
    let graceMs = 0
    for (const [lane, own] of lanes)
      graceMs = Math.max(graceMs, this.#startBatch(lane, own, { isHeld, offsetMs, epoch }))
    const hasReadAll = seqs === undefined && !isFull
    if (hasReadAll) {
      const isEmpty = (target: string) => !busy.includes(target) && !lanes.has(laneOf(target))
      this.#pauses.resume(this.#pauses.targets.filter(isEmpty), startMs)
      if (busy.length === 0) this.#swept = 'all'
    }

    // Without the index, each read beside a batch scans the backlog of that destination.
    if (!hasIndex) graceMs = Math.max(graceMs, 4 * readMs)
    else if (isFull) graceMs = 0
    if (lanes.size > 0 && graceMs > 0) {
      const batches = [...lanes.keys()].map((lane) => this.#inFlight.get(lane))
      await settledWithin(timers, Math.ceil(graceMs), Promise.all(batches))
    }
    const passesOver = seqs ? found.some(({ target }) => busy.includes(target)) : busy.length > 0
    return { rowCount: rows.length, hasLeftRows: isFull || passesOver }
  }

  /** Whether the last round has read a full page. */
  hasBacklog(): boolean {
    return this.#hasBacklog
  }

  /** Throws the database's error if a batch has failed since the last call. */
  throwFailure(): void {
    if (this.#failure === undefined) return
    const { error } = this.#failure
    this.#failure = undefined
    throw error
  }

  /** Resolves when the batches that are in flight have ended. */
  settled(): Promise<unknown> {
    return Promise.all(this.#inFlight.values())
  }

  /** This process has become the relay, so the oldest rows may have been sent by the last one. */
  onTakeover(): void {
    this.#swept = new Set()
    this.#options.deadRows.invalidate()
  }

  /** Returns the time until the first paused destination is retried, or `Infinity` if none is paused. */
  pausedMs(): number {
    const waiting = this.#pauses.targets.filter((target) => !this.#inFlight.has(laneOf(target)))
    const endMs = Math.min(...waiting.map((target) => this.#pauses.untilMs(target)))
    return Math.max(0, endMs - this.#options.node.runtime.clock.monotonicMs())
  }

  /** Whether rows wait for a paused destination or a held key. */
  hasRowsWaiting(): boolean {
    return this.#pauses.targets.length > 0 || this.#options.deadRows.holdsAny
  }

  /** Whether a row has a destination that this process cannot send to, although another might. */
  hasUnknownDestination(): boolean {
    return this.#pauses.hasUnknownDestination()
  }

  /** The targets whose lane is paused or has a batch in flight. */
  #busyTargets(nowMs: number): readonly string[] {
    const paused = this.#pauses.targets.filter((target) => this.#pauses.untilMs(target) > nowMs)
    return [...paused, ...this.#inFlight.keys()].flatMap(orderedWith)
  }

  async #readRows(skipped: readonly string[], seqs: readonly SqlValue[] | undefined) {
    const { name, path, database, hasIndex } = this.#options
    const columns = withServerTime(database.dialect)
    if (seqs !== undefined) {
      const { rows } = await database.run(selectBySeq(path, seqs, columns))
      return { rows, isFull: false }
    }
    // The index does not order the rows of the two job targets together.
    const hasJobs = name === jobsOutbox && !jobTargets.some((target) => skipped.includes(target))
    const usesIndex = hasIndex && skipped.length > 0 && !hasJobs
    return this.#readPage(async (limit) => {
      const statement = usesIndex
        ? selectOtherTargets(database.dialect, path, skipped, { columns, limit })
        : selectOldest(path, skipped, { columns, limit })
      return (await database.run(statement)).rows
    })
  }

  /** @returns how long the round may wait for it. */
  #startBatch(
    lane: string,
    rows: readonly OutboxRow[],
    round: Pick<Batch, 'isHeld' | 'offsetMs' | 'epoch'>,
  ): number {
    const { node, wake } = this.#options
    const { clock } = node.runtime
    const startMs = clock.monotonicMs()
    // A takeover during the batch replaces the set, and this batch says nothing about the new one.
    const swept = this.#swept
    const mayRepeat = swept !== 'all' && !swept.has(lane)
    const isRetry = orderedWith(lane).some((target) => this.#pauses.has(target))
    const onSent = (): void => {
      if (swept !== 'all') swept.add(lane)
      this.#pauses.resume(orderedWith(lane), startMs)
    }
    const onFailed = (error: unknown): void => {
      this.#failure ??= { error }
    }
    const onEnded = (): void => {
      this.#inFlight.delete(lane)
      this.#lastBatchMs.set(lane, clock.monotonicMs() - startMs)
      wake()
    }
    const sending = this.#sendBatch(rows, { ...round, mayRepeat, sent: [] })
    this.#inFlight.set(lane, sending.then(onSent, onFailed).then(onEnded))
    const lastMs = this.#lastBatchMs.get(lane) ?? 0
    return isRetry || lastMs > grace.slowMs ? 0 : Math.max(grace.minMs, 2 * lastMs)
  }

  async #sendBatch(rows: readonly OutboxRow[], batch: Batch): Promise<void> {
    const { node, name, path, database } = this.#options
    const { dialect } = database
    const { sent } = batch
    const groups = [...groupByKey(await this.#decryptRows(rows)).values()]
    const results = await Promise.allSettled(groups.map((group) => this.#sendInOrder(group, batch)))
    // If this fails they are sent again, under the same ids.
    if (sent.length > 0) await database.run(deleteRows(dialect, path, sent))
    for (const result of results) if (result.status === 'rejected') throw result.reason
    node.observer.count('outboxSent', { outbox: name }, sent.length)
  }

  /**
   * A row under an unknown secret hides its key, so it blocks all later rows for its target. A forged or damaged row is
   * dead-lettered.
   */
  async #decryptRows(rows: readonly OutboxRow[]): Promise<readonly KeyedRow[]> {
    const { node, name, deadRows } = this.#options
    const readable: KeyedRow[] = []
    const blocked = new Set<string>()
    for (const row of rows) {
      const { target, id } = row
      if (blocked.has(target)) continue
      try {
        const message = node.encryption.decrypt(row.message, ['outbox', name, target, id])
        readable.push({ ...row, message, key: parseOrderKey(message) })
      } catch (error) {
        if (outcomeOf(error) === 'invalid') await deadRows.add(row, error)
        else {
          blocked.add(target)
          // As with a queue that is not defined here, another process may do better.
          this.#pauses.pause(target, new ConfigurationError(errorMessage(error), { cause: error }))
        }
      }
    }
    return readable
  }

  async #sendInOrder(
    rows: readonly KeyedRow[],
    { isHeld, sent, mayRepeat, offsetMs, epoch }: Batch,
  ): Promise<void> {
    const { deadRows } = this.#options
    const group = {}
    for (const row of rows) {
      if (!isHeld() || !deadRows.isCurrent(epoch)) return
      if (deadRows.isBehind(row)) {
        await deadRows.addFollower(row, epoch)
        continue
      }
      const isRepeat = mayRepeat || this.#pauses.has(row.target)
      const result = await this.#sendRow(row, { ...row, at: row.at + offsetMs, group }, isRepeat)
      if (result === 'blocked') return
      if (result === 'done') sent.push(row)
    }
  }

  /** @returns `done` if it was sent, `parked` if it was dead-lettered, and `blocked` if later rows must wait. */
  async #sendRow(
    row: KeyedRow,
    message: StoredRow,
    mayRepeat: boolean,
  ): Promise<'done' | 'parked' | 'blocked'> {
    const { node, deadRows } = this.#options
    try {
      const outage = this.#pauses.outageOf(row.target)
      await outage.watch(sendStored(node, resolveDestination(node, row.target), message, mayRepeat))
      this.#faults.onAccepted(row)
      return 'done'
    } catch (error) {
      if (!this.#faults.isRowFault(row, error) || !deadRows.hasRoomFor(row)) {
        this.#pauses.pause(row.target, error)
        return 'blocked'
      }
      await deadRows.add(row, error)
      return 'parked'
    }
  }
}

/** Groups the rows that must be sent sequentially: those with the same target and key. A row without a key is its own group. */
function groupByKey(rows: readonly KeyedRow[]): ReadonlyMap<string, readonly KeyedRow[]> {
  return Map.groupBy(rows, ({ seq, target, key }) =>
    key === undefined ? `#${seq}` : JSON.stringify([laneOf(target), key]),
  )
}
