/**
 * The `Partition` that a group member's handler gets. It reads pages after the group's checkpoint, and its commits apply only
 * while the member holds the partition.
 */

import type { JoinOptions, Partition, Position, ReadPage } from '../../../core/ports/log-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import type { HeldPartition } from './held-partitions.ts'
import { requirePosition, requireReadPage } from './log-arguments.ts'
import { type Commit, type LogEngine, oldestPosition, type PartitionStart } from './log-engine.ts'
import type { ReadPartition } from './log-reader.ts'

export interface GroupPartitions {
  readonly engine: LogEngine
  readonly log: string
  readonly group: string
  readonly begin: JoinOptions['begin']
  readonly keepUnread: boolean
  readonly read: ReadPartition
  /** @returns `false` if the epoch is stale. */
  commit(checkpoint: Commit): Promise<boolean>
  lose(held: HeldPartition): void
}

/** What a driver that wraps the work on a partition can do besides. */
export interface GroupPartition extends Partition {
  /** Sets the start of a partition that has no checkpoint. Call it before the first read. */
  seek(position: Position): void
  /** See `TailGuard.isIntact`. */
  isIntact(): Promise<boolean>
}

/** Batches the commits of one tick. A batch has at most one commit for each partition. */
export function batchCommits(
  engine: LogEngine,
  timers: Timers,
  log: string,
  group: string,
): GroupPartitions['commit'] {
  return createBatcher<Commit, boolean>({
    defer: timers.defer,
    sizeMax: 1_000,
    inFlightMax: 1,
    keyOf: ({ number }) => String(number),
    send: (checkpoints) => engine.commit(log, group, checkpoints),
  })
}

/**
 * Where a group without a checkpoint begins. With `keepUnread` that becomes its checkpoint: it must not hold back what lies before
 * its start, and must notice a loss in a partition in which it has never had an entry.
 */
async function findStart(partitions: GroupPartitions, held: HeldPartition): Promise<Position> {
  const { engine, log, begin, keepUnread } = partitions
  const { number, epoch } = held
  const startsAtTime = begin instanceof Date
  // The entries of other programs may lack times.
  const isRecorded = keepUnread && !engine.isExisting?.(log)
  if (!startsAtTime && !isRecorded) return oldestPosition
  const position = await engine.at(log, number, startsAtTime ? begin.getTime() : 0)
  if (isRecorded && !(await partitions.commit({ number, epoch, position }))) partitions.lose(held)
  return position
}

export async function openPartition(
  partitions: GroupPartitions,
  held: HeldPartition,
  { position, mark }: PartitionStart,
): Promise<GroupPartition> {
  const { engine, log, group } = partitions
  const { number, epoch, revoked, lost } = held
  let after = position ?? (await findStart(partitions, held))
  const read = (from: Position, page: ReadPage) => partitions.read(number, from, page)
  async function rewind(to: Position): Promise<void> {
    await engine.rewind?.(log, group, { number, epoch, position: to })
    partitions.lose(held)
  }
  const guard = engine.guardTail?.({
    log,
    group,
    partition: number,
    start: after,
    mark,
    read,
    rewind,
  })
  const reader = guard ?? { read }
  /** A reader without a checkpoint starts at what is retained, so it has missed nothing. */
  let isFirst = position === undefined
  return {
    number,
    revoked: revoked.signal,
    lost: lost.signal,
    seek(start) {
      after = start
    },
    isIntact: async () => guard?.isIntact(after) ?? true,
    async read(page) {
      requireReadPage(page)
      // A new signal for each page would cost more than the page.
      const revokedSignal = revoked.signal
      const signal =
        page.signal === undefined ? revokedSignal : anySignal([revokedSignal, page.signal])
      const { entries, next, missed, isHeldBack } = await reader.read(after, { ...page, signal })
      const result = { entries, next, missed: missed && !isFirst }
      if (entries.length > 0) isFirst = false
      after = next
      return isHeldBack && entries.length === 0 ? { ...result, isHeldBack } : result
    },
    async commit(to) {
      requirePosition('position', to, engine.positionPattern)
      const isHeld = await partitions.commit({ number, epoch, position: to, mark: guard?.mark })
      if (!isHeld) partitions.lose(held)
      return isHeld
    },
  }
}
