/**
 * Keeps a registry session alive. The owner renews it after each third of its time to live, and measures its validity from
 * before each request was sent. It therefore treats the session as lost slightly before the registry can expire it.
 */

import { ClosedError, isHoldfastError, LeaseLostError } from '../../core/errors/errors.ts'
import { leaseDriftMargin } from '../../core/ports/lease-store.ts'
import type { Session } from '../../core/ports/registry.ts'
import type { Timer } from '../../core/runtime/clock.ts'
import type { Outage } from '../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'

export interface KeepAliveOptions {
  readonly id: string
  readonly incarnation: bigint
  readonly ttlMs: number
  /** The monotonic time just before the session was requested. */
  readonly sentMs: number
  /** Names the background task that renews. */
  readonly task: string
  /** A jitter factor for each delay, so that sessions opened together do not renew together. Default: 1. */
  spread?(): number
  /**
   * Extends the session to `ttlMs` from now.
   * @returns `false` if the registry has no such session.
   */
  keepAlive(): Promise<boolean>
  /** Removes the session from the registry when its owner closes it. */
  close(): Promise<void>
  /** Reports failed renewals. */
  readonly outage?: Outage | undefined
  /** Called when the session is lost, as opposed to closed or abandoned by its owner. */
  lost?(reason: string): void
  /** Called once when the session ends for any reason, before the `lost` signal aborts. */
  onEnd(): void
}

export interface LiveSession extends Omit<Session, 'register' | 'deregister'> {
  /** Ends the session locally, without contacting the registry. */
  abandon(reason: Error): void
}

export function keepSessionAlive(runtime: Runtime, options: KeepAliveOptions): LiveSession {
  const { id, ttlMs } = options
  const { clock, timers, tasks } = runtime
  const ended = new AbortController()
  const expiryFrom = (nowMs: number): number => nowMs + ttlMs * (1 - leaseDriftMargin)
  let validUntilMs = expiryFrom(options.sentMs)
  let renewal: Timer | undefined
  let deadline: Timer | undefined

  function end(reason: Error): void {
    if (ended.signal.aborted) return
    renewal?.cancel()
    deadline?.cancel()
    options.onEnd()
    ended.abort(reason)
  }

  function lose(reason: string): void {
    if (ended.signal.aborted) return
    end(new LeaseLostError(`session ${id} has ended: ${reason}`, { details: { id } }))
    options.lost?.(reason)
  }

  /** A blocked event loop delays this timer, so the `lost` getter checks the clock too. */
  function checkDeadline(): void {
    if (ended.signal.aborted) return
    const remainingMs = validUntilMs - clock.monotonicMs()
    deadline?.cancel()
    if (remainingMs <= 0) lose('it was not renewed in time')
    else deadline = timers.schedule(remainingMs, checkDeadline, { background: true })
  }

  async function renew(): Promise<void> {
    const sentMs = clock.monotonicMs()
    try {
      const isAlive = await options.keepAlive()
      options.outage?.recovered()
      if (!isAlive) return lose('the registry ended it')
      validUntilMs = Math.max(validUntilMs, expiryFrom(sentMs))
      checkDeadline()
      scheduleRenewal(ttlMs / 3)
    } catch (error) {
      if (isHoldfastError(error) && error.code === 'closed') return lose('the registry is closed')
      if (!ended.signal.aborted) options.outage?.failed(error)
      // Other errors may be transient, so retry soon, until the deadline passes.
      scheduleRenewal(ttlMs / 12)
      // A foreign error is a bug. Rethrow it so that the runtime reports it.
      if (!isHoldfastError(error)) throw error
    }
  }

  function scheduleRenewal(delayMs: number): void {
    if (ended.signal.aborted) return
    const startRenewal = (): void => tasks.spawn(options.task, renew)
    renewal = timers.schedule(delayMs * (options.spread?.() ?? 1), startRenewal, {
      background: true,
    })
  }

  checkDeadline()
  scheduleRenewal(ttlMs / 3)

  return {
    id,
    incarnation: options.incarnation,
    get lost() {
      if (validUntilMs <= clock.monotonicMs()) lose('it was not renewed in time')
      return ended.signal
    },
    async close() {
      end(new ClosedError(`session ${id} was closed`))
      await options.close()
    },
    abandon: end,
  }
}
