/**
 * The partitions that one group member holds. Each is a lease that ends when it is revoked or its local deadline passes.
 */
import { LeaseLostError } from '../../../core/errors/errors.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { PartitionClaim } from './log-engine.ts'

export interface HeldPartition extends PartitionClaim {
  readonly revoked: AbortController
  readonly lost: AbortController
  /** The monotonic time until which the lease is certain to be valid. */
  untilMs: number
  /** Resolves when the work on it has ended. */
  done: Promise<void>
}

export interface HeldPartitions {
  all(): readonly HeldPartition[]
  /** @param work is called at once, and never rejects. */
  add(
    claim: PartitionClaim,
    untilMs: number,
    work: (partition: HeldPartition) => Promise<void>,
  ): void
  /** Aborts both signals, because another member may hold the partition now. */
  lose(partition: HeldPartition): void
  /** Call this after changing `untilMs`. */
  watchDeadlines(): void
  stopWatching(): void
}

export const isActive = ({ revoked }: HeldPartition): boolean => !revoked.signal.aborted
export const toClaim = ({ number, epoch }: PartitionClaim): PartitionClaim => ({ number, epoch })

export function heldPartitions(
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
  log: string,
): HeldPartitions {
  const held = new Map<number, HeldPartition>()
  let deadline: Timer | undefined

  function lose({ number, revoked, lost }: HeldPartition): void {
    const reason = new LeaseLostError(
      `partition ${number} of log "${log}" may now belong to another member of the group`,
    )
    revoked.abort(reason)
    lost.abort(reason)
  }

  /** Leases expire by a local timer, because the store may be unreachable. */
  function watchDeadlines(): void {
    deadline?.cancel()
    const nowMs = clock.monotonicMs()
    const alive = [...held.values()].filter(({ lost }) => !lost.signal.aborted)
    for (const partition of alive) if (nowMs >= partition.untilMs) lose(partition)
    const nextMs = Math.min(...alive.map(({ untilMs }) => untilMs).filter((end) => end > nowMs))
    if (nextMs === Number.POSITIVE_INFINITY) return
    deadline = timers.schedule(nextMs - nowMs, watchDeadlines, { background: true })
  }

  return {
    all: () => [...held.values()],
    add({ number, epoch }, untilMs, work) {
      const controllers = { revoked: new AbortController(), lost: new AbortController() }
      const partition: HeldPartition = {
        number,
        epoch,
        ...controllers,
        untilMs,
        done: Promise.resolve(),
      }
      held.set(number, partition)
      partition.done = work(partition).then(() => {
        if (held.get(number) === partition) held.delete(number)
      })
    },
    lose,
    watchDeadlines,
    stopWatching: () => deadline?.cancel(),
  }
}
