/**
 * Polls for due decisions, and buffers those that have no free slot yet. An idle process polls about every five seconds by
 * default. A notification, a freed slot or a known due time brings the next poll forward.
 *
 * One poll runs at a time, and `#pollAt` only ever moves the next one earlier. A poll has two parts:
 *
 * 1. `#fetchAndClaim` claims buffered records, and then takes more from the store. A taken record is hidden from other pollers
 *    for `reservationMs`. If its lane has no free slot, it goes to that lane's buffer.
 * 2. `#recover` runs only behind a backlog. Recovery work has slots of its own, but its records stand behind the backlog in
 *    the store. So a sweep reads all due records to find them, and then pauses in proportion to its cost.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { outcomeOf } from '../../errors/errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { StoredRecord, Taken } from '../../ports/record-store.ts'
import type { Clock } from '../../runtime/clock.ts'
import { createDeadline, type Deadline, type Deadlines } from '../../runtime/lifecycle/deadlines.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import type { RandomSource } from '../../runtime/random.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { UnclaimableTracker } from './unclaimable.ts'
import { trackUnclaimable } from './unclaimable.ts'

/**
 * How long a fetched record is hidden from other pollers. It is short because this process may not be able to run it. A late
 * claim fails its version check.
 */
export const reservationMs = 500
const batchMax = 100
/** A poll reads up to this many batches to get past records that this process cannot run. */
const batchesPerPollMax = 10
/** Wake-ups that find nothing back off between these bounds. A quiet period resets the backoff. */
const gapMinMs = 50
const gapMaxMs = 5_000
const dueTimesMax = 1_000
/** Longer delays get no timer, because a regular poll finds them soon enough. */
const dueTimeMaxMs = 60_000

/** The pause after a sweep is at least this many times as long as the sweep. */
const sweepPauseFactor = 9

export type Lane = 'ordinary' | 'recovery'

/** A lane means that the record must wait for a slot there. */
export type ClaimResult = 'claimed' | 'gone' | 'foreign' | Lane

export interface PollerOptions {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly timeouts: Deadlines
  readonly outage: Outage
  /** The interval of regular polls. */
  pollMs(): number
  freeSlots(lane?: Lane): number
  /** The shortest `holdMs` of the store. */
  readonly holdMinMs: number
  take(limit: number, holdMs: number): Promise<Taken>
  /** @throws an `invalid` error: the record cannot be read. */
  claim(record: StoredRecord): Promise<ClaimResult>
  /** Reads a record, unless it has been claimed or decided since this epoch. */
  findReleased(key: string, epoch: number): Promise<StoredRecord | undefined>
  /** Reports records that were due in several polls and that this process cannot run. */
  onUnclaimable(records: readonly StoredRecord[]): void
  watch(wake: () => void): () => void
}

/** Fetched records that wait for a slot. */
class WaitingRecords extends Map<string, StoredRecord> {
  /** Whether records were dropped because it was full. */
  hasOverflowed = false
  /** When the last of those can be fetched again. */
  reservedUntilMs = 0

  get hasAny(): boolean {
    return this.hasOverflowed || this.size > 0
  }

  /** A record that was fetched again replaces its older version. */
  add(record: StoredRecord, reservedUntilMs: number): void {
    if (this.size < batchMax || this.has(record.key)) this.set(record.key, record)
    else {
      this.hasOverflowed = true
      this.reservedUntilMs = reservedUntilMs
    }
  }

  next(count: number): readonly StoredRecord[] {
    const next = [...this.values()].slice(0, count)
    for (const { key } of next) this.delete(key)
    return next
  }
}

/** Yields all due records. Each moves to the end of the line and stays available, so the first repeat ends the sweep. */
async function* sweepDue(options: PollerOptions): AsyncGenerator<readonly StoredRecord[]> {
  const seen = new Set<string>()
  while (options.freeSlots('recovery') > 0) {
    const { records } = await options.take(batchMax, options.holdMinMs)
    const before = seen.size
    for (const { key } of records) seen.add(key)
    yield records
    if (seen.size - before < batchMax) return
  }
}

export class Poller {
  readonly #options: PollerOptions
  readonly #timeouts: Deadlines
  readonly #outage: Outage
  readonly #clock: Clock
  readonly #random: RandomSource
  readonly #unclaimable: UnclaimableTracker
  readonly #nextPoll: Deadline
  /** The timers of `wakeIn`. */
  readonly #dueTimes = new Set<Deadline>()
  #unwatch: (() => void) | undefined
  #isStopped = false
  #isPolling = false
  /** A poll was due while another one ran. */
  #hasMissedPoll = false
  /** The store has failed during the current or last poll. */
  #hasClaimFailed = false
  /** Whether the store may have more due decisions for this process. */
  #hasMore = false
  /** Whether `wake` was called since the last poll began. */
  #isWoken = false
  readonly #waiting = { ordinary: new WaitingRecords(), recovery: new WaitingRecords() }
  /**
   * `isWanted`: recovery work is known to be due. `earliestMs`: the end of the pause after a sweep. `regularMs`: when the next
   * is due without a reason.
   */
  readonly #sweeps = { isWanted: false, earliestMs: 0, regularMs: 0 }
  /** The keys of unreadable records that were already reported. */
  #unreadable: readonly string[] = []
  #lastPollMs = Number.NEGATIVE_INFINITY
  #lastWakeMs = Number.NEGATIVE_INFINITY
  /** The shortest time from the last poll to one that a wake-up causes. */
  #gapMs = gapMinMs

  constructor(options: PollerOptions) {
    this.#options = options
    const { runtime } = options
    this.#timeouts = options.timeouts
    this.#outage = options.outage
    this.#clock = runtime.clock
    this.#random = runtime.random
    this.#unclaimable = trackUnclaimable(options.onUnclaimable)
    this.#nextPoll = createDeadline(Number.POSITIVE_INFINITY, () => this.#startPoll())
  }

  start(): void {
    if (this.#unwatch !== undefined) return
    this.#unwatch = this.#options.watch(() => this.wake())
    this.#pollAt(this.#clock.monotonicMs())
  }

  isStarted(): boolean {
    return this.#unwatch !== undefined
  }

  /** Polls soon, because work may be available. */
  wake(): void {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - this.#lastWakeMs > gapMaxMs) this.#gapMs = gapMinMs
    this.#lastWakeMs = nowMs
    this.#hasMore = true
    this.#isWoken = true
    this.#pollAt(Math.max(nowMs, this.#lastPollMs + this.#gapMs))
  }

  /** Like `wake`, but without its backoff. */
  pollIn(delayMs: number): void {
    this.#hasMore = true
    this.#pollAt(this.#clock.monotonicMs() + delayMs)
  }

  /** Records that a decision was stored without an owner because no slot was free. */
  markWorkAvailable(): void {
    this.#hasMore = true
  }

  /** Polls when a released decision becomes due. */
  wakeIn(delayMs: number, lane: Lane): void {
    if (this.#isStopped || this.#unwatch === undefined || delayMs > dueTimeMaxMs) return
    if (this.#dueTimes.size >= dueTimesMax) return
    const due = createDeadline(this.#clock.monotonicMs() + delayMs, () => {
      this.#timeouts.remove(due)
      this.#dueTimes.delete(due)
      this.#sweeps.isWanted ||= lane === 'recovery'
      this.wake()
    })
    this.#dueTimes.add(due)
    this.#timeouts.add(due)
  }

  onSlotFreed(): void {
    if (this.#isBehind()) this.#pollAt(this.#clock.monotonicMs())
  }

  /** Claims one record that is not due yet, and resolves with whether it could. */
  async resume(key: string, epoch: number): Promise<boolean> {
    try {
      const record = this.#isStopped ? undefined : await this.#options.findReleased(key, epoch)
      return record !== undefined && (await this.#claimAll([record])) > 0
    } catch (error) {
      if (!this.#isStopped) this.#outage.failed(error)
      return false
    }
  }

  stop(): void {
    this.#isStopped = true
    this.#unwatch?.()
    this.#timeouts.remove(this.#nextPoll)
    for (const due of this.#dueTimes) this.#timeouts.remove(due)
  }

  #startPoll(): void {
    this.#nextPoll.atMs = Number.POSITIVE_INFINITY
    this.#hasMissedPoll = this.#isPolling
    if (!this.#isPolling && !this.#isStopped)
      this.#options.runtime.tasks.spawn('decision-look', () => this.#poll())
  }

  #pollAt(atMs: number): void {
    if (this.#unwatch === undefined || this.#isStopped || atMs >= this.#nextPoll.atMs) return
    this.#nextPoll.atMs = atMs
    this.#timeouts.add(this.#nextPoll)
  }

  async #poll(): Promise<void> {
    this.#isPolling = true
    const wasWoken = this.#isWoken
    this.#isWoken = false
    let claimed = 0
    try {
      this.#hasClaimFailed = false
      const hasFreeSlots = this.#options.freeSlots() > 0
      claimed = await this.#outage.watch(this.#fetchAndClaim())
      if (this.#isBehind() || this.#options.freeSlots() === 0)
        claimed += await this.#outage.watch(this.#recover())
      if (hasFreeSlots && !this.#hasClaimFailed) this.#outage.recovered()
    } catch (error) {
      this.#hasClaimFailed = true
      if (!this.#isStopped) this.#outage.failed(error)
    }
    this.#isPolling = false
    this.#scheduleNextPoll(claimed, wasWoken)
  }

  #scheduleNextPoll(claimed: number, wasWoken: boolean): void {
    if (claimed > 0) this.#gapMs = gapMinMs
    else if (wasWoken) this.#gapMs = Math.min(gapMaxMs, this.#gapMs * 2)
    const nowMs = this.#clock.monotonicMs()
    // Jitter only lengthens the interval, and keeps processes from polling together.
    const jitter = 1 + 0.25 * this.#random.fraction('decision-look')
    this.#pollAt(nowMs + this.#options.pollMs() * jitter)
    // A process that cannot run the record may have reserved it, so poll again when that reservation ends.
    const mayBeReserved = wasWoken && claimed === 0 && this.#gapMs < reservationMs
    if (mayBeReserved) this.#pollAt(nowMs + reservationMs * jitter)
    if (claimed > 0 && this.#hasMore && this.#options.freeSlots() > 0) this.#pollAt(nowMs)
    // A store that fails must not be polled in a tight loop.
    if (this.#hasClaimFailed) return
    const { hasOverflowed, size, reservedUntilMs } = this.#waiting.ordinary
    if (hasOverflowed && size === 0) this.#pollAt(Math.max(nowMs, reservedUntilMs))
    if (this.#hasMissedPoll && this.#isBehind()) this.#pollAt(nowMs)
  }

  /** @returns how many were claimed. */
  async #fetchAndClaim(): Promise<number> {
    let claimed = await this.#claimAll(this.#waiting.ordinary.next(2 * this.#options.freeSlots()))
    if (claimed > 0 && !this.#hasMore) return claimed
    if (this.#clock.monotonicMs() >= this.#waiting.ordinary.reservedUntilMs)
      this.#waiting.ordinary.hasOverflowed = false
    for (let round = 0; round < batchesPerPollMax && !this.#isStopped; round += 1) {
      const free = this.#options.freeSlots()
      if (free === 0) break
      this.#lastPollMs = this.#clock.monotonicMs()
      // Twice the free slots, because other processes win some claims. Later rounds get past records that cannot run here.
      const limit = round === 0 ? Math.min(batchMax, 2 * free) : batchMax
      this.#hasMore = false
      const { records } = await this.#options.take(limit, reservationMs)
      const before = claimed
      claimed += await this.#claimAll(records)
      this.#hasMore ||= records.length === limit
      if (!this.#hasMore || claimed > before) break
    }
    this.#unclaimable.report(this.#clock.monotonicMs())
    return claimed
  }

  /** Whether due work may be waiting, in the store or in a buffer. */
  #isBehind(): boolean {
    return this.#hasMore || this.#waiting.ordinary.hasAny || this.#waiting.recovery.hasAny
  }

  /** Claims recovery work, which ordinary polls would reach only after the backlog. @returns how many were claimed. */
  async #recover(): Promise<number> {
    const { recovery } = this.#waiting
    let claimed = await this.#claimAll(recovery.next(2 * this.#options.freeSlots('recovery')))
    const startMs = this.#clock.monotonicMs()
    if (this.#options.freeSlots('recovery') === 0) return claimed
    const isWanted = this.#sweeps.isWanted || (recovery.hasOverflowed && recovery.size === 0)
    if (!isWanted && startMs < this.#sweeps.regularMs) return claimed
    if (startMs < this.#sweeps.earliestMs) {
      this.#pollAt(this.#sweeps.earliestMs)
      return claimed
    }
    this.#sweeps.isWanted = false
    recovery.hasOverflowed = false
    for await (const batch of sweepDue(this.#options)) claimed += await this.#claimAll(batch)
    recovery.hasOverflowed ||= this.#options.freeSlots('recovery') === 0
    const endMs = this.#clock.monotonicMs()
    this.#sweeps.earliestMs = endMs + sweepPauseFactor * (endMs - startMs)
    this.#sweeps.regularMs = startMs + this.#options.pollMs()
    return claimed
  }

  async #claimAll(records: readonly StoredRecord[]): Promise<number> {
    if (records.length === 0) return 0
    const reservedUntilMs = this.#clock.monotonicMs() + reservationMs + this.#options.holdMinMs
    const broken = new Map<string, unknown>()
    let claimed = 0
    await Promise.all(
      records.map(async (record) => {
        const result = await this.#options.claim(record).catch((error: unknown) => {
          if (outcomeOf(error) === 'invalid') broken.set(record.key, error)
          else if (!this.#isStopped) {
            this.#hasClaimFailed = true
            this.#outage.failed(error)
          }
          return 'gone' as const
        })
        if (result === 'claimed') claimed += 1
        if (result === 'ordinary' || result === 'recovery')
          this.#waiting[result].add(record, reservedUntilMs)
        if (result === 'foreign') this.#unclaimable.add(record, this.#clock.monotonicMs())
        else this.#unclaimable.remove(record.key)
      }),
    )
    for (const [id, error] of broken) {
      if (!this.#unreadable.includes(id))
        this.#options.observer.event('decisionUnreadable', { id, ...errorFields(error) })
    }
    if (broken.size > 0) this.#unreadable = [...broken.keys()]
    return claimed
  }
}
