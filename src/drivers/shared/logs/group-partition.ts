/**
 * The `Partition` that a group member's handler gets. It reads pages after the group's checkpoint, and its commits apply only
 * while the member holds the partition.
 */

import type { JoinOptions, Partition, Position } from '../../../core/ports/log-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import type { HeldPartition } from './held-partitions.ts'
import { requirePosition, requireReadPage } from './log-arguments.ts'
import { type LogEngine, oldestPosition, type PartitionClaim } from './log-engine.ts'
import type { ReadPartition } from './log-reader.ts'

export interface GroupPartitions {
  readonly engine: LogEngine
  readonly log: string
  readonly begin: JoinOptions['begin']
  readonly read: ReadPartition
  /** @returns `false` if the epoch is stale. */
  commit(checkpoint: PartitionClaim & { readonly position: Position }): Promise<boolean>
  lose(held: HeldPartition): void
}

/** Batches the commits of one tick. A batch has at most one commit for each partition. */
export function batchCommits(
  engine: LogEngine,
  timers: Timers,
  log: string,
  group: string,
): GroupPartitions['commit'] {
  return createBatcher<PartitionClaim & { readonly position: Position }, boolean>({
    defer: timers.defer,
    sizeMax: 1_000,
    inFlightMax: 1,
    keyOf: ({ number }) => String(number),
    send: (checkpoints) => engine.commit(log, group, checkpoints),
  })
}

/** @param position the last committed position, if there is one. */
export async function openPartition(
  partitions: GroupPartitions,
  held: HeldPartition,
  position: Position | undefined,
): Promise<Partition> {
  const { engine, log, begin } = partitions
  const { number, epoch, revoked, lost } = held
  const startsAtTime = position === undefined && begin instanceof Date
  let after = startsAtTime
    ? await engine.at(log, number, begin.getTime())
    : (position ?? oldestPosition)
  /** A reader without a checkpoint starts at what is retained, so it has missed nothing. */
  let isFirst = position === undefined
  return {
    number,
    revoked: revoked.signal,
    lost: lost.signal,
    async read(page) {
      requireReadPage(page)
      // A new signal for each page would cost more than the page.
      const revokedSignal = revoked.signal
      const signal =
        page.signal === undefined ? revokedSignal : anySignal([revokedSignal, page.signal])
      const { entries, next, missed, isHeldBack } = await partitions.read(number, after, {
        ...page,
        signal,
      })
      const result = { entries, next, missed: missed && !isFirst }
      if (entries.length > 0) isFirst = false
      after = next
      return isHeldBack && entries.length === 0 ? { ...result, isHeldBack } : result
    },
    async commit(to) {
      requirePosition('position', to, engine.positionPattern)
      const isHeld = await partitions.commit({ number, epoch, position: to })
      if (!isHeld) partitions.lose(held)
      return isHeld
    },
  }
}
