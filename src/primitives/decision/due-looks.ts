/**
 * Polls for due decisions, and buffers those that have no free slot yet. An idle process polls about every five seconds by
 * default. A notification, a freed slot or a known due time brings the next poll forward.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { outcomeOf } from '../../errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { StoredRecord, Taken } from '../../ports/record-store.ts'
import { type Deadline, type Deadlines, deadlineOf } from '../../runtime/lifecycle/deadlines.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { foreignDecisions } from './foreign-decisions.ts'

/**
 * How long a fetched record is hidden from other pollers. It is short because this process may not be able to run it. A late
 * claim fails its version check.
 */
const nominatedMs = 500
const takenMax = 100
/** A poll reads up to this many batches to get past records that this process cannot run. */
const crowdedLooksMax = 10
/** Wake-ups that find nothing back off between these bounds. A quiet period resets the backoff. */
const gapMinMs = 50
const gapMaxMs = 5_000
const dueTimesMax = 1_000
/** Longer delays get no timer, because a regular poll finds them soon enough. */
const dueTimeMaxMs = 60_000

export type ClaimAnswer = 'claimed' | 'gone' | 'foreign' | 'later'

export interface DueLooksOptions {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly limits: Deadlines
  readonly outage: Outage
  /** The interval of regular polls. */
  lookMs(): number
  freeSlots(): number
  take(limit: number, holdMs: number): Promise<Taken>
  /** @throws an `invalid` error: the record cannot be read. */
  claim(record: StoredRecord): Promise<ClaimAnswer>
  /** Reports records that were due in several polls and that this process cannot run. */
  passedOver(records: readonly StoredRecord[]): void
  watch(wake: () => void): () => void
}

export interface DueLooks {
  start(): void
  isStarted(): boolean
  /** Polls soon, because work may be available. */
  soon(): void
  /** Records that a decision was stored without an owner because no slot was free. */
  offered(): void
  /** Polls when a released decision becomes due. */
  dueIn(delayMs: number): void
  slotFreed(): void
  stop(): void
}

export function dueLooks(options: DueLooksOptions): DueLooks {
  const { runtime, observer, limits, outage } = options
  const { clock, random } = runtime
  const foreign = foreignDecisions(options.passedOver)
  const dueTimes = new Set<Deadline>()
  let unwatch: (() => void) | undefined
  let isStopped = false
  let isLooking = false
  let hasClaimFailed = false
  /** Whether the store may have more due decisions for this process. */
  let hasMore = false
  /** Whether `wake` was called since the last poll began. */
  let isExpected = false
  /** Fetched records that wait for a slot. */
  const waiting = new Map<string, StoredRecord>()
  /** Whether records were dropped because `waiting` was full. */
  let isRowLonger = false
  /** The keys of unreadable records that were already reported. */
  let unreadable: readonly string[] = []
  let lastLookMs = Number.NEGATIVE_INFINITY
  let lastReasonMs = Number.NEGATIVE_INFINITY
  let gapMs = gapMinMs
  const beat = deadlineOf(Number.POSITIVE_INFINITY, begin)

  function begin(): void {
    beat.atMs = Number.POSITIVE_INFINITY
    if (!isLooking && !isStopped) runtime.tasks.spawn('decision-look', look)
  }

  function lookAt(atMs: number): void {
    if (unwatch === undefined || isStopped || atMs >= beat.atMs) return
    beat.atMs = atMs
    limits.add(beat)
  }

  function soon(): void {
    const nowMs = clock.monotonicMs()
    if (nowMs - lastReasonMs > gapMaxMs) gapMs = gapMinMs
    lastReasonMs = nowMs
    hasMore = true
    isExpected = true
    lookAt(Math.max(nowMs, lastLookMs + gapMs))
  }

  async function look(): Promise<void> {
    isLooking = true
    const wasExpected = isExpected
    isExpected = false
    let claimed = 0
    try {
      hasClaimFailed = false
      const canAsk = options.freeSlots() > 0
      claimed = await outage.watch(work())
      if (canAsk && !hasClaimFailed) outage.recovered()
    } catch (error) {
      if (!isStopped) outage.failed(error)
    }
    isLooking = false
    if (claimed > 0) gapMs = gapMinMs
    else if (wasExpected) gapMs = Math.min(gapMaxMs, gapMs * 2)
    const nowMs = clock.monotonicMs()
    // Jitter only lengthens the interval, and keeps processes from polling together.
    const spread = 1 + 0.25 * random.fraction('decision-look')
    lookAt(nowMs + options.lookMs() * spread)
    // A process that cannot run the record may have reserved it, so poll again when that reservation ends.
    const comesBack = wasExpected && claimed === 0 && gapMs < nominatedMs
    if (comesBack) lookAt(nowMs + nominatedMs * spread)
    if (claimed > 0 && hasMore && options.freeSlots() > 0) lookAt(nowMs)
  }

  /** @returns how many were claimed. */
  async function work(): Promise<number> {
    let claimed = await claimAll(nextWaiting(2 * options.freeSlots()))
    if (claimed > 0 && !hasMore) return claimed
    isRowLonger = false
    for (let round = 0; round < crowdedLooksMax && !isStopped; round += 1) {
      const free = options.freeSlots()
      if (free === 0) break
      lastLookMs = clock.monotonicMs()
      const limit = round === 0 ? Math.min(takenMax, 2 * free) : takenMax
      hasMore = false
      const { records } = await options.take(limit, nominatedMs)
      const before = claimed
      claimed += await claimAll(records)
      hasMore ||= records.length === limit
      if (!hasMore || claimed > before) break
    }
    foreign.tell(clock.monotonicMs())
    return claimed
  }

  function nextWaiting(count: number): readonly StoredRecord[] {
    const next = [...waiting.values()].slice(0, count)
    for (const { key } of next) waiting.delete(key)
    return next
  }

  /** A record that was fetched again replaces its older version. */
  function wait(record: StoredRecord): void {
    if (waiting.size < takenMax || waiting.has(record.key)) waiting.set(record.key, record)
    else isRowLonger = true
  }

  async function claimAll(records: readonly StoredRecord[]): Promise<number> {
    if (records.length === 0) return 0
    const broken = new Map<string, unknown>()
    let claimed = 0
    await Promise.all(
      records.map(async (record) => {
        const answer = await options.claim(record).catch((error: unknown) => {
          if (outcomeOf(error) === 'invalid') broken.set(record.key, error)
          else if (!isStopped) {
            hasClaimFailed = true
            outage.failed(error)
          }
          return 'gone'
        })
        if (answer === 'claimed') claimed += 1
        if (answer === 'later') wait(record)
        if (answer === 'foreign') foreign.seen(record, clock.monotonicMs())
        else foreign.forget(record.key)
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
      unwatch = options.watch(soon)
      lookAt(clock.monotonicMs())
    },
    isStarted: () => unwatch !== undefined,
    soon,
    offered() {
      hasMore = true
    },
    dueIn(delayMs) {
      if (isStopped || unwatch === undefined || delayMs > dueTimeMaxMs) return
      if (dueTimes.size >= dueTimesMax) return
      const due = deadlineOf(clock.monotonicMs() + delayMs, () => {
        limits.remove(due)
        dueTimes.delete(due)
        soon()
      })
      dueTimes.add(due)
      limits.add(due)
    },
    slotFreed() {
      if (hasMore || isRowLonger || waiting.size > 0) lookAt(clock.monotonicMs())
    },
    stop() {
      isStopped = true
      unwatch?.()
      limits.remove(beat)
      for (const due of dueTimes) limits.remove(due)
    },
  }
}
