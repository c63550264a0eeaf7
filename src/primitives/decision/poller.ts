/**
 * Polls for due decisions, and buffers those that have no free slot yet. An idle process polls about every five seconds by
 * default. A notification, a freed slot or a known due time brings the next poll forward.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { outcomeOf } from '../../errors.ts'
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
const reservationMs = 500
const batchMax = 100
/** A poll reads up to this many batches to get past records that this process cannot run. */
const batchesPerPollMax = 10
/** Wake-ups that find nothing back off between these bounds. A quiet period resets the backoff. */
const gapMinMs = 50
const gapMaxMs = 5_000
const dueTimesMax = 1_000
/** Longer delays get no timer, because a regular poll finds them soon enough. */
const dueTimeMaxMs = 60_000

export type ClaimResult = 'claimed' | 'gone' | 'foreign' | 'later'

export interface PollerOptions {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly timeouts: Deadlines
  readonly outage: Outage
  /** The interval of regular polls. */
  pollMs(): number
  freeSlots(): number
  take(limit: number, holdMs: number): Promise<Taken>
  /** @throws an `invalid` error: the record cannot be read. */
  claim(record: StoredRecord): Promise<ClaimResult>
  /** Reports records that were due in several polls and that this process cannot run. */
  onUnclaimable(records: readonly StoredRecord[]): void
  watch(wake: () => void): () => void
}

export interface Poller {
  start(): void
  isStarted(): boolean
  /** Polls soon, because work may be available. */
  wake(): void
  /** Records that a decision was stored without an owner because no slot was free. */
  markWorkAvailable(): void
  /** Polls when a released decision becomes due. */
  wakeIn(delayMs: number): void
  onSlotFreed(): void
  stop(): void
}

export function createPoller(options: PollerOptions): Poller {
  const { runtime, observer, timeouts, outage } = options
  const { clock, random } = runtime
  const unclaimable = trackUnclaimable(options.onUnclaimable)
  const dueTimes = new Set<Deadline>()
  let unwatch: (() => void) | undefined
  let isStopped = false
  let isPolling = false
  let hasClaimFailed = false
  /** Whether the store may have more due decisions for this process. */
  let hasMore = false
  /** Whether `wake` was called since the last poll began. */
  let isWoken = false
  /** Fetched records that wait for a slot. */
  const waiting = new Map<string, StoredRecord>()
  /** Whether records were dropped because `waiting` was full. */
  let hasOverflowed = false
  /** The keys of unreadable records that were already reported. */
  let unreadable: readonly string[] = []
  let lastPollMs = Number.NEGATIVE_INFINITY
  let lastWakeMs = Number.NEGATIVE_INFINITY
  let gapMs = gapMinMs
  const nextPoll = createDeadline(Number.POSITIVE_INFINITY, startPoll)

  function startPoll(): void {
    nextPoll.atMs = Number.POSITIVE_INFINITY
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
      if (hasFreeSlots && !hasClaimFailed) outage.recovered()
    } catch (error) {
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
    if (claimed > 0 && hasMore && options.freeSlots() > 0) pollAt(nowMs)
  }

  /** @returns how many were claimed. */
  async function fetchAndClaim(): Promise<number> {
    let claimed = await claimAll(nextWaiting(2 * options.freeSlots()))
    if (claimed > 0 && !hasMore) return claimed
    hasOverflowed = false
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

  function nextWaiting(count: number): readonly StoredRecord[] {
    const next = [...waiting.values()].slice(0, count)
    for (const { key } of next) waiting.delete(key)
    return next
  }

  /** A record that was fetched again replaces its older version. */
  function addWaiting(record: StoredRecord): void {
    if (waiting.size < batchMax || waiting.has(record.key)) waiting.set(record.key, record)
    else hasOverflowed = true
  }

  async function claimAll(records: readonly StoredRecord[]): Promise<number> {
    if (records.length === 0) return 0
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
          return 'gone'
        })
        if (result === 'claimed') claimed += 1
        if (result === 'later') addWaiting(record)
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
    markWorkAvailable() {
      hasMore = true
    },
    wakeIn(delayMs) {
      if (isStopped || unwatch === undefined || delayMs > dueTimeMaxMs) return
      if (dueTimes.size >= dueTimesMax) return
      const due = createDeadline(clock.monotonicMs() + delayMs, () => {
        timeouts.remove(due)
        dueTimes.delete(due)
        wake()
      })
      dueTimes.add(due)
      timeouts.add(due)
    },
    onSlotFreed() {
      if (hasMore || hasOverflowed || waiting.size > 0) pollAt(clock.monotonicMs())
    },
    stop() {
      isStopped = true
      unwatch?.()
      timeouts.remove(nextPoll)
      for (const due of dueTimes) timeouts.remove(due)
    },
  }
}
