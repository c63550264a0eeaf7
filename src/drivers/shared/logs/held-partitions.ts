/**
 * The partitions that one member of a group holds (leases with a local deadline): each ends when it is revoked, and at
 * the latest when others may have it.
 */
import { LeaseLostError } from '../../../errors.ts'
import type { Timer } from '../../../runtime/clock.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { Holding } from './log-engine.ts'

export interface HeldPartition extends Holding {
  readonly revoked: AbortController
  readonly lost: AbortController
  /** Local monotonic time until which it is surely ours. */
  untilMs: number
  /** Resolves when the work on it has ended. */
  done: Promise<void>
}

export interface HeldPartitions {
  all(): readonly HeldPartition[]
  /** @param work is called at once, and never rejects. */
  add(holding: Holding, untilMs: number, work: (one: HeldPartition) => Promise<void>): void
  /** Others may have it. */
  lose(one: HeldPartition): void
  /** After times were set. */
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

  /** The store may not answer, so the end of a lease has a timer of its own. */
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
