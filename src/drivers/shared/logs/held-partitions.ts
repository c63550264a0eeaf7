/**
 * The partitions that one group member holds. Each is a lease that ends when it is revoked or its local deadline passes.
 */
import { LeaseLostError } from '../../../errors.ts'
import type { Timer } from '../../../runtime/clock.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { Holding } from './log-engine.ts'

export interface HeldPartition extends Holding {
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
  add(holding: Holding, untilMs: number, work: (one: HeldPartition) => Promise<void>): void
  /** Aborts both signals, because another member may hold the partition now. */
  lose(one: HeldPartition): void
  /** Call this after changing `untilMs`. */
  watchEnds(): void
  stopWatching(): void
}

export const isActive = ({ revoked }: HeldPartition): boolean => !revoked.signal.aborted
export const holdingOf = ({ number, epoch }: Holding): Holding => ({ number, epoch })

export function heldPartitions(
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
  log: string,
): HeldPartitions {
  const held = new Map<number, HeldPartition>()
  let deadline: Timer | undefined

  function lose({ number, revoked, lost }: HeldPartition): void {
    const why = new LeaseLostError(
      `partition ${number} of log "${log}" may now belong to another member of the group`,
    )
    revoked.abort(why)
    lost.abort(why)
  }

  /** Leases expire by a local timer, because the store may be unreachable. */
  function watchEnds(): void {
    deadline?.cancel()
    const nowMs = clock.monotonicMs()
    const alive = [...held.values()].filter(({ lost }) => !lost.signal.aborted)
    for (const one of alive) if (nowMs >= one.untilMs) lose(one)
    const nextMs = Math.min(...alive.map(({ untilMs }) => untilMs).filter((end) => end > nowMs))
    if (nextMs === Number.POSITIVE_INFINITY) return
    deadline = timers.schedule(nextMs - nowMs, watchEnds, { background: true })
  }

  return {
    all: () => [...held.values()],
    add({ number, epoch }, untilMs, work) {
      const ends = { revoked: new AbortController(), lost: new AbortController() }
      const one: HeldPartition = { number, epoch, ...ends, untilMs, done: Promise.resolve() }
      held.set(number, one)
      one.done = work(one).then(() => {
        if (held.get(number) === one) held.delete(number)
      })
    },
    lose,
    watchEnds,
    stopWatching: () => deadline?.cancel(),
  }
}
