/**
 * Decides, for one wait for a leased row, whether to end the blocking transaction or to report it.
 */
import type { Blocker, LeasedRow, WaitContext } from './types.ts'

const reportEveryMs = 60_000
/** A blocker whose idle time is hidden is due after this wait, which is below Prisma's transaction timeout. */
const hiddenIdleWaitMs = 2_000

export const idleTimeoutRemedy =
  'if its process is frozen, end its session, or give the database a timeout for idle transactions'

export class RowWait {
  readonly #row: LeasedRow
  readonly #startMs: number
  #reportedMs = Number.NEGATIVE_INFINITY
  #seen: { id: string; sinceMs: number; state: 'new' | 'due' | 'ended' } | undefined
  /** A frozen holder can have more transactions queued for the row, which get no TTL of their own. */
  #endedToken: bigint | undefined

  constructor(row: LeasedRow, waitedMs = 0) {
    this.#row = row
    this.#startMs = this.#nowMs() - waitedMs
  }

  get waitedMs(): number {
    return this.#nowMs() - this.#startMs
  }

  /**
   * A blocker is ended only at the second call that finds it due, so that the lease has been checked in between.
   * @returns whether the blocker is about to end.
   */
  async handle(blocker: Blocker): Promise<boolean> {
    const { holder, name } = this.#row
    const { id, session, command, idleMs, token, manualRemedy } = blocker
    if (this.#seen?.id !== id) this.#seen = { id, sinceMs: this.#nowMs(), state: 'new' }
    const seen = this.#seen
    if (manualRemedy !== undefined || !this.#isFormerHolder(blocker)) {
      this.reportIfLong(
        session,
        manualRemedy ?? `it may be healthy; if its process is frozen, run ${command}`,
      )
      return false
    }
    if (seen.state === 'new') {
      const blockedMs = this.#nowMs() - seen.sinceMs
      const isIdle = idleMs === undefined ? blockedMs >= hiddenIdleWaitMs : idleMs >= holder.ttlMs
      const wasQueued = token !== undefined && token === this.#endedToken
      if (!isIdle && !wasQueued && blockedMs < holder.ttlMs) return false
      seen.state = 'due'
      holder.recheck?.()
      return true
    }
    if (seen.state === 'ended') return true
    const result = await blocker.end()
    if (typeof result === 'string') {
      this.report(session, `its lease has ended, so run ${command}, or grant this user ${result}`)
      return false
    }
    seen.state = 'ended'
    this.#endedToken = token
    if (result) holder.context.observer.event('staleTransactionEnded', { name, blocker: session })
    return true
  }

  reportIfLong(blocker: string, remedy: string): void {
    if (this.waitedMs >= Math.min(this.#row.holder.ttlMs, 15_000)) this.report(blocker, remedy)
  }

  report(blocker: string, remedy: string): void {
    if (this.#nowMs() - this.#reportedMs < reportEveryMs) return
    this.#reportedMs = this.#nowMs()
    const { holder, name } = this.#row
    holder.context.observer.event('transactionBlocked', { name, blocker, remedy })
  }

  #isFormerHolder(blocker: Blocker): boolean {
    const { holder, token } = this.#row
    if (blocker.isProtected || !holder.isHeld()) return false
    if (token === undefined) return true
    if (blocker.token !== undefined) return blocker.token < token
    // A transaction that began during this lease may have been given its token.
    if (holder.sinceMs === undefined || blocker.ageMs === undefined) return false
    return blocker.ageMs > this.#nowMs() - holder.sinceMs
  }

  #nowMs(): number {
    return this.#row.holder.context.runtime.clock.monotonicMs()
  }
}

/** Reports a statement that takes long, where its blocker cannot be identified. */
export function reportLongWait<Result>(
  { runtime, observer }: WaitContext,
  name: string,
  statement: Promise<Result>,
): Promise<Result> {
  const report = (): void =>
    observer.event('transactionBlocked', {
      name,
      blocker: 'another transaction',
      remedy: idleTimeoutRemedy,
    })
  const timer = runtime.timers.schedule(15_000, report, { background: true })
  return statement.finally(() => timer.cancel())
}
