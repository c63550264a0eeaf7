/**
 * A fork runs later than its original, so `atMs - nowMs` with a copied clock reading is too long by that lag. A second replay
 * gets each reading a millisecond earlier for every fork that has copied it, which shows the durations that depend on one.
 */
import { type ReplayedRun, startReplay } from '../definition.ts'
import type { Call } from '../replay/call.ts'
import type { ForkPoint } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import type { Replay } from '../replay/replay.ts'
import { copyHistory } from '../replay-stored.ts'

/** The latest is first. */
function forksAfter(history: History, at: number): ForkPoint[] {
  const forks: ForkPoint[] = []
  for (let fork = history.fork; fork && fork.at > at; fork = fork.previous) forks.push(fork)
  return forks
}

const sumLagMs = (forks: readonly ForkPoint[]): number =>
  forks.reduce((sum, { lagMs = 0 }) => sum + lagMs, 0)

export class TimerLag {
  readonly #replay: Replay
  #shifted: Replay | undefined

  constructor(replay: Replay) {
    this.#replay = replay
  }

  isNewTimer({ key, plan }: Call): boolean {
    return plan.durationMs !== undefined && !this.#replay.history.records.has(key)
  }

  /** Requires that the values which the function has recorded are stored. */
  async catchUp(run: ReplayedRun): Promise<void> {
    const { history } = this.#replay
    if (this.#shifted === undefined) {
      const copy = copyHistory(run.client, run.about.id, history)
      for (const [key, record] of copy.values) {
        if (!key.startsWith('now:')) continue
        const value = (record.value as number) - forksAfter(copy, record.firstAt).length
        copy.values.set(key, { ...record, value })
      }
      this.#shifted = await startReplay(run, copy)
    }
    const copy = this.#shifted.history
    for (const stored of history.stored.slice(copy.length)) copy.append(stored)
    await this.#shifted.catchUp()
  }

  /** By how much a new timer must be shortened. Call it after `catchUp`. */
  excessMs(call: Call): number {
    if (!this.isNewTimer(call)) return 0
    const { history, calls } = this.#replay
    const shiftedMs = this.#shifted?.calls.get(call.key)?.plan.durationMs ?? 0
    const count = shiftedMs - (call.plan.durationMs ?? 0)
    const forks = forksAfter(history, -1)
    if (!Number.isInteger(count) || count < 1 || count > forks.length) return 0
    const lagMs = sumLagMs(forks.slice(0, count))
    let { turn } = call
    // An earlier timer of this branch that was due at a fixed time has made up for some of the lag.
    for (const { at, record } of history.completions.toReversed()) {
      const earlier = at === turn ? calls.get(record.key) : undefined
      if (earlier === undefined) continue
      const { dueAtMs = Infinity, startedAtMs, endedAtMs = 0, firstAt } = record
      const since = forksAfter(history, at)
      const isFixed =
        dueAtMs < startedAtMs + (earlier.plan.durationMs ?? 0) ||
        forksAfter(history, firstAt).length > since.length
      if (record.isPureWait && isFixed)
        return Math.min(lagMs, Math.max(0, endedAtMs - dueAtMs) + sumLagMs(since))
      turn = earlier.turn
    }
    return lagMs
  }
}
