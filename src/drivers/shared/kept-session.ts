/**
 * Session keep-alive: a session is a promise to be back in time. Its owner says every third of its time to
 * live that it is there, and counts the time from before each request left; when that time is over it stops
 * believing in itself, a little before anybody else may.
 */

import { ClosedError, isHoldfastError, LeaseLostError } from '../../errors.ts'
import { leaseDriftMargin } from '../../ports/lease-store.ts'
import type { Session } from '../../ports/registry.ts'
import type { Timer } from '../../runtime/clock.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'

export interface SessionStart {
  readonly id: string
  readonly incarnation: bigint
  readonly ttlMs: number
  /** Read before the session was asked for. */
  readonly askedMs: number
  /** Names the background task that renews. */
  readonly task: string
  /** A factor on each delay, so that sessions begun together do not all renew together. Default: 1. */
  spread?(): number
  /** Asks the registry for `ttlMs` from now. @returns `false` if it knows no such session. */
  keepAlive(): Promise<boolean>
  /** The owner has closed it: removes it from the registry. */
  close(): Promise<void>
  /** Hears of renewals that fail. */
  readonly outage?: Outage | undefined
  /** It ended without the owner's wish. */
  lost?(why: string): void
  /** It is over, for whatever reason; told once, before `lost` aborts. */
  over(): void
}

export interface KeptSession extends Omit<Session, 'register' | 'deregister'> {
  /** Ends it here without asking the registry. */
  abandon(reason: Error): void
}

export function keptSession(runtime: Runtime, start: SessionStart): KeptSession {
  const { id, ttlMs } = start
  const { clock, timers, tasks } = runtime
  const over = new AbortController()
  const validFrom = (nowMs: number): number => nowMs + ttlMs * (1 - leaseDriftMargin)
  let validUntilMs = validFrom(start.askedMs)
  let renewal: Timer | undefined
  let deadline: Timer | undefined

  function end(reason: Error): void {
    if (over.signal.aborted) return
    renewal?.cancel()
    deadline?.cancel()
    start.over()
    over.abort(reason)
  }

  function lose(why: string): void {
    if (over.signal.aborted) return
    end(new LeaseLostError(`session ${id} has ended: ${why}`, { details: { id } }))
    start.lost?.(why)
  }

  /** A blocked event loop delays every timer, so whoever asks checks the clock too. */
  function checkDeadline(): void {
    if (over.signal.aborted) return
    const remainingMs = validUntilMs - clock.monotonicMs()
    deadline?.cancel()
    if (remainingMs <= 0) lose('it was not renewed in time')
    else deadline = timers.schedule(remainingMs, checkDeadline, { background: true })
  }

  async function renew(): Promise<void> {
    const askedMs = clock.monotonicMs()
    try {
      const isAlive = await start.keepAlive()
      start.outage?.recovered()
      if (!isAlive) return lose('the registry ended it')
      validUntilMs = Math.max(validUntilMs, validFrom(askedMs))
      checkDeadline()
      renewIn(ttlMs / 3)
    } catch (error) {
      if (isHoldfastError(error) && error.code === 'closed') return lose('the registry is closed')
      if (!over.signal.aborted) start.outage?.failed(error)
      // Anything else may pass: try again soon, until the deadline says that it is too late.
      renewIn(ttlMs / 12)
      // A bug: the runtime tells whoever looks after this process, too.
      if (!isHoldfastError(error)) throw error
    }
  }

  function renewIn(delayMs: number): void {
    if (over.signal.aborted) return
    const later = (): void => tasks.spawn(start.task, renew)
    renewal = timers.schedule(delayMs * (start.spread?.() ?? 1), later, { background: true })
  }

  checkDeadline()
  renewIn(ttlMs / 3)

  return {
    id,
    incarnation: start.incarnation,
    get lost() {
      if (validUntilMs <= clock.monotonicMs()) lose('it was not renewed in time')
      return over.signal
    },
    async close() {
      end(new ClosedError(`session ${id} was closed`))
      await start.close()
    },
    abandon: end,
  }
}
