/**
 * Chooses the stored completion to deliver to the workflow function next. Delivery is in journal order. A completion whose
 * call the function has not made blocks the later ones, unless `Matcher.maySkip` allows otherwise.
 */
import { type Call, mustRepeat } from './call.ts'
import type { CallRecord } from './call-record.ts'
import type { Completion, History } from './history.ts'
import type { Matcher } from './matcher.ts'

interface ReplayState {
  readonly history: History
  readonly matcher: Matcher
  readonly calls: ReadonlyMap<string, Call>
  readonly isStrict: boolean
  readonly stop: History['stop']
}

export class Completions {
  readonly #replay: ReplayState
  #cursor = 0
  /** Completions that were skipped, and whose call the function has made since. The latest is first. */
  readonly #overdue: Completion[] = []

  constructor(replay: ReplayState) {
    this.#replay = replay
  }

  /** An upper bound on the completions that can be delivered now. */
  get remaining(): number {
    return this.#replay.history.completions.length - this.#cursor + this.#overdue.length
  }

  onCalled(record: CallRecord): void {
    const lastPassed = this.#replay.history.completions[this.#cursor - 1]
    const at = record.endAt
    if (lastPassed === undefined || at === undefined || at > lastPassed.at) return
    const before = this.#overdue.findLastIndex((completion) => completion.at > at)
    this.#overdue.splice(before + 1, 0, { at, record })
  }

  next(): Completion | undefined {
    const overdue = this.#overdue
    while (overdue.length > 0 && !this.#isDeliverable(overdue.at(-1) as Completion)) overdue.pop()
    const next = overdue.at(-1) ?? this.#nextInOrder()
    const { stop, isStrict, matcher } = this.#replay
    if (next === undefined || stop === undefined || next.at < stop.at) return next
    // Release 0.3 ran added steps after a cancel, and the stored steps lie behind them.
    return !isStrict && matcher.isReplaying() ? next : undefined
  }

  #nextInOrder(): Completion | undefined {
    const { history, matcher, calls } = this.#replay
    for (; this.#cursor < history.completions.length; this.#cursor++) {
      const completion = history.completions[this.#cursor] as Completion
      if (this.#isDeliverable(completion)) return completion
      const { at, record } = completion
      if (record.isCleanup !== matcher.isCleanup) {
        if (record.isCleanup) return undefined
      } else if (record.endAt === at && !calls.has(record.key) && !matcher.maySkip(record))
        return undefined
    }
    return undefined
  }

  #isDeliverable({ at, record }: Completion): boolean {
    const call = this.#replay.calls.get(record.key)
    return record.endAt === at && call?.state === 'pending' && !mustRepeat(call, record)
  }
}
