/**
 * The intake of an aggregation. Each round reads a page of every partition, counts the events in the order of event
 * time, and moves the watermark (`watermark.ts`) to the progress of the slowest partition.
 *
 * A partition without events would hold the watermark back for ever, so there are three states:
 *
 * - active: it has unread entries, or had an event within `quietMs`. The watermark waits for it.
 * - idle: it is read to its end, and had no event for `quietMs`. The watermark ignores it.
 * - all idle: the watermark follows the clock, so that the last windows close (`followClock`).
 *
 * If the source is the output of another aggregation, the intake is "following": the watermark is derived from that of
 * the upstream (`upstream.ts`), and never from the clock.
 */
import type { LogStore, Position, StoredEntry } from '../../core/ports/log-store.ts'
import type { RecordStore } from '../../core/ports/record-store.ts'
import { sizeOfMessages } from '../../core/primitives/calls/read-ahead.ts'
import { countEntries } from './events.ts'
import { pageMax } from './outputs.ts'
import { firstCursor, openSourcePartition, type SourcePartition } from './source-partition.ts'
import type { Definition, State } from './state.ts'
import { createFollower, readRequest } from './upstream.ts'
import {
  advanceWatermark,
  beforeAllMs,
  idleUntil,
  newestMs,
  progressOf,
  slowestMs,
} from './watermark.ts'

/** A page with this many entries is taken as a sign that more are waiting. */
const backlogMin = 100
/** What one round reads of all partitions together, in characters, and of one at most. */
const roundSize = 8_000_000
const pageSizeMax = 1_000_000
/** The most partitions that are opened at a time. Each reads its recent entries again. */
const openingMax = 16
/** Silence is committed this many times within `quietMs`, so a crash loses little of it. */
const silenceCommits = 10

export interface IntakeStores {
  readonly logs: LogStore
  readonly records: RecordStore
  countPartitions(log: string): Promise<number>
}

export interface Round {
  /** The number of entries that were taken. */
  readonly count: number
  /** The next round has work at once. */
  readonly hasMore: boolean
  /** The state has something to commit. */
  readonly hasChanged: boolean
}

/** Its times are monotonic. */
interface Partition extends SourcePartition {
  readonly number: number
  /** Its end when it was opened. Reading up to there says nothing about its producers. */
  readonly openedAt: Position
  readonly openedAtMs: number
  /** When its silence began, as if no time had passed between the processes that observed it. */
  activeAtMs: number
  /** When a read last returned entries. */
  receivedAtMs: number
  /** The last page was so large that more entries are probably waiting in the log. */
  hasBacklog: boolean
  /** In this round, the store has entries that it cannot deliver yet. The next three fields are also about this round. */
  isHeldBack: boolean
  /** It has read all that was appended before the round began. */
  isAtEnd: boolean
  hasEntries: boolean
  /** Some of the entries had a usable event time. */
  hasEvents: boolean
}

/** An engine may count bytes, of which a character has up to three. */
const mayBeFull = (entries: readonly StoredEntry[], sizeMax: number): boolean =>
  3 * sizeOfMessages(entries) >= sizeMax

const newRound = { isHeldBack: false, isAtEnd: false, hasEntries: false, hasEvents: false }

/** Returns a function that reads one round. After an error, the state must not be stored. */
export async function createIntake(
  definition: Definition,
  { logs, records, countPartitions }: IntakeStores,
  state: State,
): Promise<() => Promise<Round>> {
  const { node, name, source, lateMaxMs, quietMs, windowsMax } = definition
  const { clock } = node.runtime
  const { time, windows, cursors } = state
  const log = source.log.name
  const follower = createFollower(records, definition, state)
  const partitions: Partition[] = []

  async function open(number: number): Promise<Partition> {
    cursors[number] ??= firstCursor()
    time.progressMs[number] ??= beforeAllMs
    const reader = await openSourcePartition({ node, name, log }, logs, number, cursors[number])
    const { next: openedAt } = await logs.read(log, number, 'newest', { limit: 1 })
    const openedAtMs = clock.monotonicMs()
    return {
      ...reader,
      ...newRound,
      number,
      openedAt,
      openedAtMs,
      activeAtMs: openedAtMs - Math.min(state.silentMs?.[number] ?? 0, quietMs),
      receivedAtMs: openedAtMs,
      hasBacklog: false,
    }
  }

  async function openNewPartitions(): Promise<void> {
    const count = Math.max(await countPartitions(log), cursors.length)
    while (partitions.length < count) {
      const known = partitions.length
      const length = Math.min(openingMax, count - known)
      partitions.push(
        ...(await Promise.all(Array.from({ length }, (_, index) => open(known + index)))),
      )
    }
  }

  await openNewPartitions()
  const started = { wallMs: clock.wallMs(), monotonicMs: clock.monotonicMs() }
  /** When the last event of any partition was seen, and the event time then. */
  let quiet = {
    sinceMs: Math.max(...partitions.map(({ activeAtMs }) => activeAtMs)),
    eventTimeMs: newestMs(time, lateMaxMs),
  }
  /** When a round last asked for a commit. */
  let changedAtMs = started.monotonicMs
  let hasNewMarks = partitions.some(({ hasNewMark }) => hasNewMark)

  /** Reads a page into the partition's buffer, unless that is full, and notes whether the partition is at its end. */
  async function read(partition: Partition): Promise<void> {
    const { number, hasEntries, hasEvents } = partition
    Object.assign(partition, newRound)
    const sizeMax = Math.min(pageSizeMax, Math.ceil(roundSize / partitions.length))
    if (partition.buffered() >= pageMax || partition.bufferedSize() >= sizeMax) return
    // A steady flow of entries without a time never gives an empty page, so the page is compared with the partition's end.
    const end =
      hasEntries && !hasEvents ? await logs.read(log, number, 'newest', { limit: 1 }) : undefined
    const { entries, next, missed, isHeldBack = false } = await partition.read(sizeMax)
    if (missed) node.observer.event('entriesMissed', { group: `${log}.${name}`, partition: number })
    if (entries.length > 0) partition.receivedAtMs = clock.monotonicMs()
    const hasReached = end !== undefined && !end.isHeldBack && next >= end.next
    partition.isAtEnd = entries.length === 0 ? !isHeldBack : hasReached
    partition.isHeldBack = isHeldBack
    partition.hasBacklog = entries.length >= backlogMin || mayBeFull(entries, sizeMax)
  }

  /** Counts the next `count` buffered entries, and advances the partition's progress. */
  async function take(partition: Partition, count: number): Promise<void> {
    const { number } = partition
    let progressMs = time.progressMs[number] as number
    let last = undefined as StoredEntry | undefined
    await countEntries(definition, state, number, partition.take(count), (entry, event, atMs) => {
      const reachedMs = progressOf(atMs, entry.appendedAtMs)
      progressMs = Math.max(progressMs, reachedMs)
      if (reachedMs > beforeAllMs) last = entry
      follower.onEvent(event, atMs)
    })
    time.progressMs[number] = progressMs
    follower.onEntries(number, count)
    partition.hasEntries = true
    if (last === undefined) return
    partition.hasEvents = true
    partition.activeAtMs =
      last.position > partition.openedAt ? partition.receivedAtMs : partition.openedAtMs
    const storedAtMs = Math.max(last.appendedAtMs, time.lastEntry?.storedAtMs ?? 0)
    time.lastEntry = { storedAtMs, eventTimeMs: newestMs(time, lateMaxMs) }
  }

  /** Counts buffered entries, always of the partition that is furthest behind, until all are counted or must wait. */
  async function takeAligned(
    isFollowing: boolean,
    isIdle: (partition: Partition) => boolean,
  ): Promise<Omit<Round, 'hasChanged'>> {
    const size = batchSize(windowsMax, partitions.length)
    const progressMs = ({ number }: Partition): number =>
      isFollowing ? follower.passedMs(number) : (time.progressMs[number] as number)
    for (let count = 0; ;) {
      const active = partitions.filter((partition) => !isIdle(partition))
      const next = chooseNext(active, progressMs, 2 * windows.size() > windowsMax)
      if (next === undefined) {
        const hasBacklog = count > 0 && partitions.some((partition) => partition.hasBacklog)
        return { count, hasMore: count >= backlogMin || hasBacklog }
      }
      const length = Math.min(size, next.buffered())
      if (windows.size() + length > windowsMax) {
        // A live run would have closed these windows before it got the next events.
        const reachedMs = isFollowing ? follower.reachedMs() : Math.min(...active.map(progressMs))
        if (windows.earliestEndMs() <= reachedMs - lateMaxMs) return { count, hasMore: true }
      }
      await take(next, length)
      count += length
    }
  }

  /**
   * While all partitions are idle, event time advances with the clock, but never beyond the wall clock. Without open
   * windows it advances only for a follower that waits, so that a backlog which arrives later is not late.
   */
  async function followClock(nowMs: number): Promise<void> {
    const idleForMs = Math.floor(nowMs - quiet.sinceMs - quietMs)
    if (idleForMs <= 0) return
    // Downtime counts only after `quietMs` in this process, so producers that were down too can send their backlog.
    const idleHereMs = Math.min(idleForMs, Math.floor(nowMs - started.monotonicMs - quietMs))
    const withDowntimeMs = idleHereMs > 0 ? idleUntil(time, started.wallMs) + idleHereMs : -Infinity
    const timeMs = Math.min(Math.max(quiet.eventTimeMs + idleForMs, withDowntimeMs), clock.wallMs())
    const wantedMs =
      windows.size() > 0 ? timeMs : (await readRequest(records, name, time.watermarkMs)) + lateMaxMs
    if (wantedMs <= timeMs) advanceWatermark(time, wantedMs, lateMaxMs)
  }

  /**
   * Asks the idle upstream to advance as far as the next window needs, or as far as this aggregation's own follower
   * does.
   */
  async function requestProgress(): Promise<void> {
    const wantedMs =
      windows.size() > 0
        ? windows.earliestEndMs()
        : await readRequest(records, name, time.watermarkMs)
    await follower.request(wantedMs + lateMaxMs)
  }

  return async () => {
    // Sample these before the reads, because a read says nothing about entries appended after it.
    const isFollowing = await follower.refresh()
    const seenMs = newestMs(time, lateMaxMs)
    const nowMs = clock.monotonicMs()
    // How long a drained partition still holds the watermark back.
    const holdMs = isFollowing || quietMs === Infinity ? 0 : quietMs
    await Promise.all(partitions.map(read))
    // After the reads, so that no watermark passes a partition that is older than the events that moved it.
    await openNewPartitions()
    const isDrained = (partition: Partition): boolean =>
      partition.isAtEnd && partition.buffered() === 0
    const isIdle = (partition: Partition): boolean =>
      isDrained(partition) && !partition.hasEvents && nowMs - partition.activeAtMs >= holdMs
    const { count, hasMore } = await takeAligned(isFollowing, isIdle)
    for (const { number } of partitions.filter(isDrained)) follower.onEnd(number)
    const idle = new Set(partitions.filter(isIdle).map(({ number }) => number))
    const reachedMs = isFollowing ? follower.reachedMs() : slowestMs(time, idle, seenMs)
    advanceWatermark(time, reachedMs, lateMaxMs)
    if (partitions.some(({ hasEvents, isHeldBack }) => hasEvents || isHeldBack))
      quiet = { sinceMs: clock.monotonicMs(), eventTimeMs: newestMs(time, lateMaxMs) }
    else if (idle.size === partitions.length)
      await (isFollowing ? requestProgress() : followClock(nowMs))

    state.silentMs = partitions.map(({ activeAtMs }) => Math.max(0, Math.floor(nowMs - activeAtMs)))
    // The silence is committed now and then, so that a restart does not begin the wait for `quietMs` again.
    const isWaiting = holdMs > 0 && windows.size() > 0 && idle.size < partitions.length
    const isSilenceDue = isWaiting && nowMs - changedAtMs >= holdMs / silenceCommits
    const hasChanged = count > 0 || isSilenceDue || hasNewMarks
    hasNewMarks = false
    if (hasChanged) changedAtMs = nowMs
    return { count, hasMore, hasChanged }
  }
}

// Watermark alignment: the partition that is furthest behind in event time is counted first. A replay then opens windows in
// the order of a live run, however unevenly the events are spread over the partitions.

interface AlignedPartition {
  /** The number of entries that are read but not counted. */
  buffered(): number
  /** More entries are probably waiting in the log. */
  readonly hasBacklog: boolean
}

/** How many entries are counted at a time. All partitions together then run ahead by a hundredth of `windowsMax`. */
const batchSize = (windowsMax: number, partitions: number): number =>
  Math.max(1, Math.min(pageMax, Math.floor(windowsMax / 100 / partitions)))

/**
 * Returns the partition to count next, or `undefined` if those with entries must wait for one that is further behind.
 * They always wait for its backlog. They wait for its producers only if `isCrowded`, which leaves room for its windows.
 *
 * @param active the partitions that are not idle.
 */
function chooseNext<Partition extends AlignedPartition>(
  active: readonly Partition[],
  progressMs: (partition: Partition) => number,
  isCrowded: boolean,
): Partition | undefined {
  let next: Partition | undefined
  let awaitedMs = Infinity
  for (const partition of active) {
    if (partition.buffered() > 0) {
      if (next === undefined || progressMs(partition) < progressMs(next)) next = partition
    } else if (partition.hasBacklog || isCrowded)
      awaitedMs = Math.min(awaitedMs, progressMs(partition))
  }
  return next !== undefined && progressMs(next) <= awaitedMs ? next : undefined
}
