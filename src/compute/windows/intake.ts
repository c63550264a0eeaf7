/**
 * The intake of an aggregation: reads a page of each partition, has its events counted, and moves the watermark.
 */
import type { LogPage, LogStore, Position, StoredEntry } from '../../ports/log-store.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import { countEntries } from './events.ts'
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
export const backlogMin = 100

export interface IntakeStores {
  readonly logs: LogStore
  readonly records: RecordStore
  countPartitions(log: string): Promise<number>
}

interface Partition extends SourcePartition {
  readonly number: number
  /** Its end when it was opened. Reading up to there says nothing about its producers. */
  readonly openedAt: Position
  /** When it was opened, or last had a new event. Monotonic. */
  activeAtMs: number
  /** In a replay, a partition that is ahead waits for the others, or its windows would fill the memory. */
  waitsForMs: number
  /** Its last page had entries, but no usable event time. */
  isUntimed: boolean
}

interface Reading {
  readonly page: LogPage
  /** The page has all that was appended before the read began. */
  readonly isAtEnd: boolean
}

/** A steady flow of entries without a time never gives an empty page, so the page is compared with the partition's end. */
async function readPartition(logs: LogStore, log: string, partition: Partition): Promise<Reading> {
  const end = partition.isUntimed
    ? await logs.read(log, partition.number, 'newest', { limit: 1 })
    : undefined
  const page = await partition.read()
  const hasReached = end !== undefined && !end.isHeldBack && page.next >= end.next
  return { page, isAtEnd: page.entries.length === 0 ? !page.isHeldBack : hasReached }
}

/** Returns a function that reads one round and resolves with its entry count. After an error, the state must not be stored. */
export async function createIntake(
  definition: Definition,
  { logs, records, countPartitions }: IntakeStores,
  state: State,
): Promise<() => Promise<number>> {
  const { node, name, source, lateMaxMs, quietMs } = definition
  const { clock } = node.runtime
  const { time, windows, cursors } = state
  const log = source.log.name
  const follower = createFollower(records, definition, state)
  const partitions: Partition[] = []

  async function open(number: number): Promise<Partition> {
    cursors[number] ??= firstCursor()
    time.progressMs[number] ??= beforeAllMs
    const reader = await openSourcePartition(logs, log, number, cursors[number])
    const { next: openedAt } = await logs.read(log, number, 'newest', { limit: 1 })
    return {
      ...reader,
      number,
      openedAt,
      activeAtMs: clock.monotonicMs(),
      waitsForMs: beforeAllMs,
      isUntimed: false,
    }
  }

  async function openNewPartitions(): Promise<void> {
    const known = partitions.length
    const length = Math.max(await countPartitions(log), cursors.length) - known
    partitions.push(
      ...(await Promise.all(Array.from({ length }, (_, index) => open(known + index)))),
    )
  }

  await openNewPartitions()
  const startedAtMs = clock.wallMs()
  let quiet = { sinceMs: clock.monotonicMs(), eventTimeMs: newestMs(time, lateMaxMs) }
  let behindMs = Math.min(...time.progressMs)

  /** @returns whether the page had a usable event time. */
  async function take(partition: Partition, { page, isAtEnd }: Reading): Promise<boolean> {
    const { number } = partition
    if (page.missed)
      node.observer.event('entriesMissed', { group: `${log}.${name}`, partition: number })
    let progressMs = time.progressMs[number] as number
    if (page.entries.length >= backlogMin) partition.waitsForMs = progressMs
    let last = undefined as StoredEntry | undefined
    await countEntries(definition, state, number, partition.take(page), (entry, event, atMs) => {
      const reachedMs = progressOf(atMs, entry.appendedAtMs)
      progressMs = Math.max(progressMs, reachedMs)
      if (reachedMs > beforeAllMs) last = entry
      follower.onEvent(event, atMs)
    })
    time.progressMs[number] = progressMs
    follower.onPage(number, page, isAtEnd)
    partition.isUntimed = last === undefined && page.entries.length > 0
    if (last === undefined) return false
    if (last.position > partition.openedAt) partition.activeAtMs = clock.monotonicMs()
    const storedAtMs = Math.max(last.appendedAtMs, time.lastEntry?.storedAtMs ?? 0)
    time.lastEntry = { storedAtMs, eventTimeMs: newestMs(time, lateMaxMs) }
    return true
  }

  async function followClock(idleForMs: number): Promise<void> {
    // Downtime counts only now, so producers that were down too have had `quietMs` to send their backlog.
    const fromMs = Math.max(quiet.eventTimeMs, idleUntil(time, startedAtMs))
    const timeMs = Math.min(fromMs + idleForMs, clock.wallMs())
    const wantedMs =
      windows.size() > 0 ? timeMs : (await readRequest(records, name, time.watermarkMs)) + lateMaxMs
    if (wantedMs <= timeMs) advanceWatermark(time, wantedMs, lateMaxMs)
  }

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
    const holdMs = isFollowing || quietMs === Infinity ? 0 : quietMs
    const due = partitions.filter(({ waitsForMs }) => waitsForMs <= behindMs)
    const readings = await Promise.all(due.map((partition) => readPartition(logs, log, partition)))
    // After the reads, so that no watermark passes a partition that is older than the events that moved it.
    await openNewPartitions()
    const idle = new Set<number>()
    let count = 0
    let isQuiet = due.length === partitions.length
    for (const [index, partition] of due.entries()) {
      const reading = readings[index] as Reading
      const hasEvents = await take(partition, reading)
      if (hasEvents || reading.page.isHeldBack) isQuiet = false
      else if (reading.isAtEnd && nowMs - partition.activeAtMs >= holdMs) idle.add(partition.number)
      count += reading.page.entries.length
    }
    behindMs = slowestMs(time, idle, seenMs)
    advanceWatermark(time, isFollowing ? follower.reachedMs() : behindMs, lateMaxMs)
    const idleForMs = Math.floor(nowMs - quiet.sinceMs - quietMs)
    if (!isQuiet) quiet = { sinceMs: clock.monotonicMs(), eventTimeMs: newestMs(time, lateMaxMs) }
    else if (idle.size < partitions.length) return count
    else if (isFollowing) await requestProgress()
    else if (idleForMs > 0) await followClock(idleForMs)
    return count
  }
}
