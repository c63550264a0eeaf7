/**
 * An assigned partition as its handler sees it. Reads start at the group's offset, and commits only move forward. If Kafka
 * has lost records, the offset is moved back and the work starts again.
 */

import type { Partition, Position } from '../../../core/ports/log-store.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { requirePosition, requireReadPage } from '../../shared/logs/log-arguments.ts'
import { offsetOf, offsetPattern, positionOf } from '../../shared/logs/offsets.ts'
import { TailGuard } from '../../shared/logs/tail-guard.ts'
import type { MemberContext } from './start-offsets.ts'

/** The group's offset in one partition, during one generation. */
export interface PartitionProgress {
  readonly number: number
  /** All records before this offset are handled, although the commit may have failed. */
  handled: number
  committed: number
}

interface PartitionSignals extends Pick<Partition, 'revoked' | 'lost'> {
  /** Aborts both. The member keeps the partition, and starts the work again. */
  end(): void
}

/** @param commit stores `progress.handled`. */
export function assignedPartition(
  { store, broker, context, log, group, marks }: MemberContext,
  progress: PartitionProgress,
  { revoked, lost, end }: PartitionSignals,
  commit: (progress: PartitionProgress) => Promise<boolean>,
): Partition {
  const { number } = progress
  let after: Position = positionOf(number, progress.handled)
  /** The offset behind the last entry that was read. Up to `after` there are only markers and aborted records. */
  let delivered = progress.handled

  const guard = new TailGuard({
    broker,
    context,
    log,
    group,
    partition: number,
    start: after,
    mark: marks.get(number),
    read: (from, page) => store.read(log, number, from, page),
    async rewind(position) {
      end()
      marks.delete(number)
      progress.handled = Math.min(progress.handled, offsetOf(position))
      await commit(progress)
    },
  })

  async function commitTo(offset: number): Promise<boolean> {
    if (lost.aborted) return false
    // Without the marker that ends a transaction, Kafka's tools would show a lag for ever.
    const reached = offset === delivered ? offsetOf(after) : offset
    progress.handled = Math.max(progress.handled, reached)
    return progress.handled === progress.committed || commit(progress)
  }

  return {
    number,
    revoked,
    lost,
    async read(page) {
      requireReadPage(page)
      const signal = page.signal === undefined ? revoked : anySignal([revoked, page.signal])
      const { entries, next, missed } = await guard.read(after, { ...page, signal })
      if (!lost.aborted) marks.set(number, guard.mark)
      after = next
      const last = entries.at(-1)
      if (last !== undefined) delivered = offsetOf(last.position)
      else if (progress.handled >= delivered && !revoked.aborted) {
        // This commit covers no entry. The next empty page retries it, and heartbeats report an outage.
        commitTo(delivered).catch(() => {})
      }
      return { entries, next, missed }
    },
    async commit(position) {
      requirePosition('position', position, offsetPattern)
      return commitTo(offsetOf(position))
    },
  }
}
