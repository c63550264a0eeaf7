/**
 * Decides, for one wait for a leased row, whether to end the blocking transaction or to report it.
 *
 * Example: a process holds a lease with token 7, locks the row of a fence, and freezes. Its lease expires, but its transaction
 * keeps the row lock. The next holder, with token 8, waits for that row. Its caller looks up the blocking transaction (the
 * blocker) again and again, and passes it to `handle`. Token 7 proves a former holder, so that session is ended once it has
 * been idle, or has blocked this wait, for a TTL. A blocker that may be a rightful holder is only reported.
 */
import type { Blocker, LeasedRow, WaitContext } from './types.ts'

const reportEveryMs = 60_000
/** If the server does not show a blocker's idle time, it is due after this wait, which is below Prisma's transaction timeout. */
const hiddenIdleWaitMs = 2_000

export const idleTimeoutRemedy =
  'if its process is frozen, end its session, or give the database a timeout for idle transactions'

export class RowWait {
  readonly #row: LeasedRow
  readonly #startMs: number
  #reportedMs = Number.NEGATIVE_INFINITY
  /**
   * The latest blocker, and since when this wait has seen it. Another blocker starts again as `new`.
   * - `new`: it is within its grace period, or is not known to be a former holder's.
   * - `due`: the grace period is over, and the next call of `handle` ends it if this process still holds the lease.
   * - `ended`: the server was told to end it, but it can keep its locks until it has rolled back.
   */
  #seen: { id: string; sinceMs: number; state: 'new' | 'due' | 'ended' } | undefined
  /**
   * The token of the blocker that was ended last. A frozen holder can have more transactions queued for the row. They are due
   * at once, because otherwise each would add a TTL to the wait.
   */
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
    // A string names the privilege that this connection lacks.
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

  /** Whether the blocker certainly belongs to an earlier holder. In doubt it is `false`, so that no rightful holder is ended. */
  #isFormerHolder(blocker: Blocker): boolean {
    const { holder, token } = this.#row
    if (blocker.isProtected || !holder.isHeld()) return false
    // In a table without tokens, every other transaction on the row counts as that of a former holder.
    if (token === undefined) return true
    if (blocker.token !== undefined) return blocker.token < token
    // The blocker's token is unknown, so its age decides. A transaction that began during this lease may be this holder's own.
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
