/**
 * Builds a `LogStore` on a log engine. It validates arguments, batches the appends of one event loop tick, and periodically
 * deletes expired entries.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import type {
  GroupBacklog,
  LogEntry,
  LogShape,
  LogStore,
  Position,
  ReadPage,
  StoredEntry,
  StoredReader,
} from '../../../core/ports/log-store.ts'
import { createBatcher, splitOnRefusal } from '../../../core/primitives/calls/batcher.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { holderRegistration, readBacklogs } from './holders.ts'
import {
  partitionOf,
  requireGroup,
  requireJoin,
  requireLog,
  requireLogEntry,
  requirePartition,
  requirePosition,
  requireReadPage,
  requireShape,
  requireTime,
} from './log-arguments.ts'
import { type ClosableLogStore, type LogEngine, oldestPosition } from './log-engine.ts'
import { type ClosableMembership, joinGroup } from './log-membership.ts'
import { type LogNotifications, logNotifications } from './log-notifications.ts'
import { createLogReader, type ReadPartition } from './log-reader.ts'
import { findNewestStart, type StartLookups } from './newest-start.ts'

const batchMax = 400
const sweepEveryMsMin = 1_000
const sweepEveryMsMax = 60_000

interface OpenLog {
  readonly notifications: LogNotifications
  readonly read: ReadPartition
  append(entry: LogEntry): Promise<Position>
  shape(): Promise<LogShape>
  /** Like `shape`, but recounts the partitions if this one may have been added since. */
  shapeWith(partition: number): Promise<LogShape>
  recount(): Promise<LogShape>
  setShape(shape: LogShape): void
  /** Deletes expired entries in the background, unless this process has done so recently. */
  sweep(): void
  onBacklog(listener: (backlog: GroupBacklog) => void): void
}

export function logStore(engine: LogEngine, runtime: Runtime): ClosableLogStore {
  const logs = new Map<string, OpenLog>()
  const members = new Set<ClosableMembership>()
  let isClosed = false

  function open(name: string): OpenLog {
    requireLog(name)
    if (isClosed) throw new ClosedError('the logs were closed')
    let log = logs.get(name)
    if (log === undefined) {
      log = openLog(engine, runtime, name)
      logs.set(name, log)
    }
    return log
  }

  const { resume } = engine
  const store: ClosableLogStore = {
    capabilities: engine.capabilities,
    ...(engine.isExisting && { isExisting: engine.isExisting }),
    ...(engine.countPartitions && {
      countPartitions: async (name: string) => (await open(name).recount()).partitions,
    }),
    ...(engine.isMoveTarget && {
      translate: async (name: string, partition: number, position: Position) =>
        engine.positionPattern.test(position)
          ? position
          : translate(store, name, partition, position),
    }),
    ...(resume && {
      async resume(name: string, partition: number, reader: StoredReader) {
        const log = open(name)
        if (reader.after !== 'oldest')
          requirePosition('after', reader.after, engine.positionPattern)
        requirePartition(partition, await log.shapeWith(partition))
        const read = (after: Position, page: ReadPage) => log.read(partition, after, page)
        return resume(name, { partition, read }, reader)
      },
    }),
    ...(engine.holders && {
      onBacklog: (name: string, listener: (backlog: GroupBacklog) => void) =>
        open(name).onBacklog(listener),
    }),
    async deleteGroup(name, group) {
      const log = open(name)
      requireGroup(group)
      await log.shape()
      await engine.deleteGroup(name, group)
    },
    async declare(name, requested) {
      const log = open(name)
      requireShape(requested)
      const shape = await engine.declare(name, requested)
      log.setShape(shape)
      return shape
    },
    async append(name, entry) {
      const log = open(name)
      requireLogEntry(entry)
      return log.append(entry)
    },
    async read(name, partition, after, page) {
      const log = open(name)
      requireReadPage(page)
      const isEnd = after === 'oldest' || after === 'newest'
      if (!isEnd) requirePosition('after', after, engine.positionPattern)
      requirePartition(partition, await log.shapeWith(partition))
      const start = after === 'newest' ? await engine.newest(name, partition) : after
      const from = start === 'oldest' ? oldestPosition : start
      const { entries, next, missed, isHeldBack } = await log.read(partition, from, page)
      const read = { entries, next, missed: missed && !isEnd }
      return isHeldBack && entries.length === 0 ? { ...read, isHeldBack } : read
    },
    async at(name, partition, time) {
      const log = open(name)
      const timeMs = requireTime('time', time)
      requirePartition(partition, await log.shapeWith(partition))
      return engine.at(name, partition, timeMs)
    },
    join(name, group, join, work) {
      const { notifications, read, sweep, shape } = open(name)
      requireGroup(group)
      requireJoin(join, engine.capabilities, work)
      const isHolder = join.keepUnread === true
      const register = holderRegistration(engine, runtime.clock, { log: name, group, isHolder })
      const findStarts = openOnce(async () => {
        const lookups: StartLookups<Position> = {
          end: (partition) => engine.newest(name, partition),
          at: (partition, timeMs) => engine.at(name, partition, timeMs),
          nowMs: (partition) => engine.nowMs?.(name, partition),
        }
        return findNewestStart(lookups, (await shape()).partitions, runtime.clock, join.waiting)
      })
      // Later the positions may be wrong, because an engine that has lost the group may have lost the log too.
      let needsStarts = join.begin === 'newest' && join.waiting !== undefined
      // Each heartbeat first makes sure that the log exists and that the group is registered, and may start a sweep.
      const groupEngine: LogEngine = {
        ...engine,
        async heartbeat(_log, _group, request) {
          await shape()
          const starts = needsStarts && { starts: await findStarts() }
          await register()
          sweep()
          const response = await engine.heartbeat(name, group, { ...request, ...starts })
          needsStarts = false
          return response
        },
      }
      const options = {
        engine: groupEngine,
        runtime,
        log: name,
        group,
        join,
        notifications,
        read,
        work,
      }
      const member = joinGroup(options)
      members.add(member)
      return {
        joined: member.joined,
        async leave(drained) {
          await member.leave(drained)
          members.delete(member)
        },
      }
    },
    async stats(name, group) {
      const log = open(name)
      requireGroup(group)
      await log.shape()
      return engine.stats(name, group)
    },
    async close() {
      if (isClosed) return
      isClosed = true
      await Promise.all([...members].map((member) => member.abandon()))
      for (const { notifications } of logs.values()) notifications.end()
    },
  }
  return store
}

/** The positions of SQLite and MariaDB, of Postgres, and of Redis. Each format has its own length. */
const movedPattern = /^(\d{16}|\d{20}-\d{19}|\d{15}-\d{12}-\d{16})$/

/**
 * Converts a position from the engine that a log was moved from. It finds the last entry whose former position is not
 * after `former`. Moved entries are in the order of their times, so a binary search by time comes close, and a scan
 * finishes among the entries of one millisecond.
 */
async function translate(
  store: LogStore,
  log: string,
  partition: number,
  former: Position,
): Promise<Position> {
  if (former === oldestPosition || former === 'oldest') return former
  requirePosition('position', former, movedPattern)
  const isCovered = (entry: StoredEntry | undefined): entry is StoredEntry =>
    entry?.formerPositions?.some((old) => old.length === former.length && old <= former) === true
  const firstAfter = async (after: Position): Promise<StoredEntry | undefined> =>
    (await store.read(log, partition, after, { limit: 1 })).entries[0]

  let last = await firstAfter(oldestPosition)
  if (!isCovered(last)) return oldestPosition
  for (let stepMs = 2 ** 39; stepMs >= 1; stepMs /= 2) {
    const later = await firstAfter(
      await store.at(log, partition, new Date(last.appendedAtMs + stepMs)),
    )
    if (isCovered(later)) last = later
  }
  for (let { position } = last; ;) {
    const { entries } = await store.read(log, partition, position, { limit: 1_000 })
    const covered = entries.filter(isCovered).at(-1)
    if (covered === undefined) return position
    position = covered.position
  }
}

function openLog(engine: LogEngine, runtime: Runtime, name: string): OpenLog {
  const { clock, timers } = runtime
  const notifications = logNotifications(engine, name)
  const loadShape = openOnce(() => engine.declare(name, {}))
  let declared: Promise<LogShape> | undefined
  let backlogListener: ((backlog: GroupBacklog) => void) | undefined
  // The first use sweeps, so that short-lived processes do too.
  let sweepAtMs = clock.monotonicMs()

  /** The shape that was last declared or recounted. A log that this process has not declared gets the defaults. */
  const shape = (): Promise<LogShape> => declared ?? loadShape()

  async function recount(): Promise<LogShape> {
    const partitions = await engine.countPartitions?.(name)
    const current = await shape()
    if (partitions === undefined || partitions === current.partitions) return current
    declared = Promise.resolve({ ...current, partitions })
    return declared
  }

  async function sweepNow(nowMs: number): Promise<void> {
    sweepAtMs = nowMs + sweepEveryMsMax
    const { retainMs } = await shape()
    sweepAtMs = nowMs + Math.min(Math.max(retainMs / 10, sweepEveryMsMin), sweepEveryMsMax)
    await engine.sweep(name)
    // Senders learn of added partitions here.
    if (engine.countPartitions) await recount()
    if (backlogListener === undefined) return
    for (const backlog of await readBacklogs(engine, name)) backlogListener(backlog)
  }
  const sweep = (): void => {
    const nowMs = clock.monotonicMs()
    // If it fails, the next one removes more.
    if (nowMs >= sweepAtMs) sweepNow(nowMs).catch(() => {})
  }

  const send = (placed: Parameters<typeof engine.append>[1]) => engine.append(name, placed)
  const appendAll = engine.isAppendAtomic ? splitOnRefusal(send) : send
  const append = createBatcher<LogEntry, Position>({
    defer: timers.defer,
    sizeMax: batchMax,
    inFlightMax: engine.appendsInFlight,
    async send(entries) {
      const { partitions } = await shape()
      const placed = entries.map((entry) => ({
        entry,
        partition: engine.partitionOf?.(name, entry, partitions) ?? partitionOf(entry, partitions),
      }))
      const positions = await appendAll(placed)
      sweep()
      return positions
    },
  })

  return {
    notifications,
    read: createLogReader({ engine, runtime, log: name, notifications }),
    append,
    shape,
    shapeWith: (partition) =>
      engine.countPartitions === undefined
        ? shape()
        : shape().then((current) => (partition < current.partitions ? current : recount())),
    recount,
    setShape(newShape) {
      declared = Promise.resolve(newShape)
    },
    sweep,
    onBacklog(listener) {
      backlogListener = listener
    },
  }
}
