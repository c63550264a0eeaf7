/**
 * Polls for due decisions, and buffers those that have no free slot yet. An idle process polls about every five seconds by
 * default. A notification, a freed slot or a known due time brings the next poll forward.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { outcomeOf } from '../../errors/errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { StoredRecord, Taken } from '../../ports/record-store.ts'
import { createDeadline, type Deadline, type Deadlines } from '../../runtime/lifecycle/deadlines.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'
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

export interface Poller {
  start(): void
  isStarted(): boolean
  /** Polls soon, because work may be available. */
  wake(): void
  /** Like `wake`, but without its backoff. */
  pollIn(delayMs: number): void
  /** Records that a decision was stored without an owner because no slot was free. */
  markWorkAvailable(): void
  /** Polls when a released decision becomes due. */
  wakeIn(delayMs: number, lane: Lane): void
  onSlotFreed(): void
  /** Claims one record that is not due yet, and resolves with whether it could. */
  resume(key: string, epoch: number): Promise<boolean>
  stop(): void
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

export function createPoller(options: PollerOptions): Poller {
  const { runtime, observer, timeouts, outage } = options
  const { clock, random } = runtime
  const unclaimable = trackUnclaimable(options.onUnclaimable)
  const dueTimes = new Set<Deadline>()
  let unwatch: (() => void) | undefined
  let isStopped = false
  let isPolling = false
  /** A poll was due while another one ran. */
  let hasMissedPoll = false
  let hasClaimFailed = false
  /** Whether the store may have more due decisions for this process. */
  let hasMore = false
  /** Whether `wake` was called since the last poll began. */
  let isWoken = false
  const waiting = { ordinary: new WaitingRecords(), recovery: new WaitingRecords() }
  const sweeps = { isWanted: false, earliestMs: 0, regularMs: 0 }
  /** The keys of unreadable records that were already reported. */
  let unreadable: readonly string[] = []
  let lastPollMs = Number.NEGATIVE_INFINITY
  let lastWakeMs = Number.NEGATIVE_INFINITY
  let gapMs = gapMinMs
  const nextPoll = createDeadline(Number.POSITIVE_INFINITY, startPoll)

  function startPoll(): void {
    nextPoll.atMs = Number.POSITIVE_INFINITY
    hasMissedPoll = isPolling
    if (!isPolling && !isStopped) runtime.tasks.spawn('decision-look', poll)
  }

  function pollAt(atMs: number): void {
    if (unwatch === undefined || isStopped || atMs >= nextPoll.atMs) return
    nextPoll.atMs = atMs
    timeouts.add(nextPoll)
  }

  function wake(): void {
    const nowMs = clock.monotonicMs()
    if (nowMs - lastWakeMs > gapMaxMs) gapMs = gapMinMs
    lastWakeMs = nowMs
    hasMore = true
    isWoken = true
    pollAt(Math.max(nowMs, lastPollMs + gapMs))
  }

  async function poll(): Promise<void> {
    isPolling = true
    const wasWoken = isWoken
    isWoken = false
    let claimed = 0
    try {
      hasClaimFailed = false
      const hasFreeSlots = options.freeSlots() > 0
      claimed = await outage.watch(fetchAndClaim())
      if (isBehind() || options.freeSlots() === 0) claimed += await outage.watch(recover())
      if (hasFreeSlots && !hasClaimFailed) outage.recovered()
    } catch (error) {
      hasClaimFailed = true
      if (!isStopped) outage.failed(error)
    }
    isPolling = false
    if (claimed > 0) gapMs = gapMinMs
    else if (wasWoken) gapMs = Math.min(gapMaxMs, gapMs * 2)
    const nowMs = clock.monotonicMs()
    // Jitter only lengthens the interval, and keeps processes from polling together.
    const jitter = 1 + 0.25 * random.fraction('decision-look')
    pollAt(nowMs + options.pollMs() * jitter)
    // A process that cannot run the record may have reserved it, so poll again when that reservation ends.
    const mayBeReserved = wasWoken && claimed === 0 && gapMs < reservationMs
    if (mayBeReserved) pollAt(nowMs + reservationMs * jitter)
    const { hasOverflowed, size, reservedUntilMs } = waiting.ordinary
    if (hasOverflowed && size === 0 && !hasClaimFailed) pollAt(Math.max(nowMs, reservedUntilMs))
    if (hasMissedPoll && isBehind() && !hasClaimFailed) pollAt(nowMs)
    if (claimed > 0 && hasMore && options.freeSlots() > 0) pollAt(nowMs)
  }

  /** @returns how many were claimed. */
  async function fetchAndClaim(): Promise<number> {
    let claimed = await claimAll(waiting.ordinary.next(2 * options.freeSlots()))
    if (claimed > 0 && !hasMore) return claimed
    if (clock.monotonicMs() >= waiting.ordinary.reservedUntilMs)
      waiting.ordinary.hasOverflowed = false
    for (let round = 0; round < batchesPerPollMax && !isStopped; round += 1) {
      const free = options.freeSlots()
      if (free === 0) break
      lastPollMs = clock.monotonicMs()
      const limit = round === 0 ? Math.min(batchMax, 2 * free) : batchMax
      hasMore = false
      const { records } = await options.take(limit, reservationMs)
      const before = claimed
      claimed += await claimAll(records)
      hasMore ||= records.length === limit
      if (!hasMore || claimed > before) break
    }
    unclaimable.report(clock.monotonicMs())
    return claimed
  }

  const isBehind = (): boolean => hasMore || waiting.ordinary.hasAny || waiting.recovery.hasAny

  /** Claims recovery work, which ordinary polls would reach only after the backlog. @returns how many were claimed. */
  async function recover(): Promise<number> {
    const { recovery } = waiting
    let claimed = await claimAll(recovery.next(2 * options.freeSlots('recovery')))
    const startMs = clock.monotonicMs()
    if (options.freeSlots('recovery') === 0) return claimed
    const isWanted = sweeps.isWanted || (recovery.hasOverflowed && recovery.size === 0)
    if (!isWanted && startMs < sweeps.regularMs) return claimed
    if (startMs < sweeps.earliestMs) {
      pollAt(sweeps.earliestMs)
      return claimed
    }
    sweeps.isWanted = recovery.hasOverflowed = false
    for await (const batch of sweepDue(options)) claimed += await claimAll(batch)
    recovery.hasOverflowed ||= options.freeSlots('recovery') === 0
    const endMs = clock.monotonicMs()
    sweeps.earliestMs = endMs + sweepPauseFactor * (endMs - startMs)
    sweeps.regularMs = startMs + options.pollMs()
    return claimed
  }

  async function claimAll(records: readonly StoredRecord[]): Promise<number> {
    if (records.length === 0) return 0
    const reservedUntilMs = clock.monotonicMs() + reservationMs + options.holdMinMs
    const broken = new Map<string, unknown>()
    let claimed = 0
    await Promise.all(
      records.map(async (record) => {
        const result = await options.claim(record).catch((error: unknown) => {
          if (outcomeOf(error) === 'invalid') broken.set(record.key, error)
          else if (!isStopped) {
            hasClaimFailed = true
            outage.failed(error)
          }
          return 'gone' as const
        })
        if (result === 'claimed') claimed += 1
        if (result === 'ordinary' || result === 'recovery')
          waiting[result].add(record, reservedUntilMs)
        if (result === 'foreign') unclaimable.add(record, clock.monotonicMs())
        else unclaimable.remove(record.key)
      }),
    )
    for (const [id, error] of broken) {
      if (!unreadable.includes(id))
        observer.event('decisionUnreadable', { id, ...errorFields(error) })
    }
    if (broken.size > 0) unreadable = [...broken.keys()]
    return claimed
  }

  return {
    start() {
      if (unwatch !== undefined) return
      unwatch = options.watch(wake)
      pollAt(clock.monotonicMs())
    },
    isStarted: () => unwatch !== undefined,
    wake,
    pollIn(delayMs) {
      hasMore = true
      pollAt(clock.monotonicMs() + delayMs)
    },
    markWorkAvailable() {
      hasMore = true
    },
    wakeIn(delayMs, lane) {
      if (isStopped || unwatch === undefined || delayMs > dueTimeMaxMs) return
      if (dueTimes.size >= dueTimesMax) return
      const due = createDeadline(clock.monotonicMs() + delayMs, () => {
        timeouts.remove(due)
        dueTimes.delete(due)
        sweeps.isWanted ||= lane === 'recovery'
        wake()
      })
      dueTimes.add(due)
      timeouts.add(due)
    },
    onSlotFreed() {
      if (isBehind()) pollAt(clock.monotonicMs())
    },
    async resume(key, epoch) {
      try {
        const record = isStopped ? undefined : await options.findReleased(key, epoch)
        return record !== undefined && (await claimAll([record])) > 0
      } catch (error) {
        if (!isStopped) outage.failed(error)
        return false
      }
    },
    stop() {
      isStopped = true
      unwatch?.()
      timeouts.remove(nextPoll)
      for (const due of dueTimes) timeouts.remove(due)
    },
  }
}
