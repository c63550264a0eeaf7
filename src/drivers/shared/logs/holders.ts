/**
 * The groups that hold unread entries back from the retention. The engines spare those entries; this file registers the groups
 * and finds the slowest.
 */
import type { GroupBacklog } from '../../../core/ports/log-store.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { type HolderCheckpoint, type LogEngine, oldestPosition } from './log-engine.ts'
import { peekPages } from './log-reader.ts'

/** A registration is repeated, because the engine may have lost it. */
const registerEveryMs = 60_000

/** @returns a function for a member to call before each heartbeat. */
export function holderRegistration(
  { holders }: LogEngine,
  clock: Clock,
  {
    log,
    group,
    isHolder,
  }: { readonly log: string; readonly group: string; readonly isHolder: boolean },
): () => Promise<void> {
  let dueMs = Number.NEGATIVE_INFINITY
  return async () => {
    if (clock.monotonicMs() < dueMs) return
    await holders?.set(log, group, isHolder)
    dueMs = isHolder ? clock.monotonicMs() + registerEveryMs : Number.POSITIVE_INFINITY
  }
}

/** The holder with the lowest checkpoint in each partition. */
export function slowestHolders(
  checkpoints: readonly HolderCheckpoint[],
): Map<number, HolderCheckpoint> {
  const slowest = new Map<number, HolderCheckpoint>()
  for (const checkpoint of checkpoints) {
    const other = slowest.get(checkpoint.partition)
    const isSlower = other === undefined || (checkpoint.position ?? '') < (other.position ?? '')
    if (isSlower) slowest.set(checkpoint.partition, checkpoint)
  }
  return slowest
}

export async function readBacklogs(
  engine: LogEngine,
  log: string,
): Promise<readonly GroupBacklog[]> {
  const slowest = [...slowestHolders((await engine.holders?.checkpoints(log)) ?? []).values()]
  return peekPages(
    slowest,
    (batch) =>
      engine.read(
        log,
        batch.map(({ partition, position = oldestPosition, limit, sizeMax }) => {
          return { partition, after: position, limit, sizeMax }
        }),
      ),
    ({ entries: [first], missed }, { group, partition, position }) =>
      first && {
        group,
        partition,
        unreadSinceMs: first.appendedAtMs,
        missed: missed && position !== undefined,
      },
  )
}
