/**
 * Wakes the waiters for a lease. The engine publishes the id of the next attempt on the channel of its process, followed by a
 * space and a delay in milliseconds. The delay wakes the second waiter when the first one's turn has expired.
 */

import type { LeaseRequest } from '../../core/ports/lease-store.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'

export interface LeaseWakes {
  readonly channel: string
  /**
   * Prepares for a wake-up. Call it before sending the request.
   * @returns the flag for the wait queue: fair, unfair, or empty if the request does not wait.
   */
  registerWaiter(request: LeaseRequest): Promise<'f' | 'u' | ''>
  isWaiting(attemptId: string): boolean
  /** `false` if the subscription has failed, so that no wake-up arrives. */
  isSubscribed(): boolean
  /** Returns the whole milliseconds since the first call for this waiter: 0 at that call, and at least 1 afterwards. */
  waitedMs(attemptId: string, nowMs: number): number
  /** Stops wake-ups for an attempt that has acquired its lease or given up. */
  forget(attemptId: string): void
}

interface ChannelListener {
  message(text: string): void
  missed(): void
}

export function leaseWakes(
  timers: Timers,
  channel: string,
  subscribe: (channel: string, listener: ChannelListener) => Promise<unknown>,
): LeaseWakes {
  const waiters = new Map<string, () => void>()
  const startTimes = new Map<string, number>()
  let isSubscribed = false
  const ensureSubscribed = openOnce(async () => {
    await subscribe(channel, listener)
    isSubscribed = true
  })
  const wake = (attemptId: string): void => waiters.get(attemptId)?.()
  const listener: ChannelListener = {
    message(text) {
      const [attemptId = '', delayMs] = text.split(' ')
      if (!waiters.has(attemptId)) return
      if (Number(delayMs) === 0) wake(attemptId)
      else timers.schedule(Number(delayMs) + 5, () => wake(attemptId), { background: true })
    },
    missed() {
      for (const attemptId of [...waiters.keys()]) wake(attemptId)
    },
  }
  return {
    channel,
    async registerWaiter({ line, attemptId, shared }) {
      if (!line) return ''
      waiters.set(attemptId, () => line.wake())
      // Join the queue even if the subscription fails, because waiters also poll. The connection reports the failure.
      await ensureSubscribed().catch(() => {})
      return line.fair || shared !== undefined ? 'f' : 'u'
    },
    isWaiting: (attemptId) => waiters.has(attemptId),
    isSubscribed: () => isSubscribed,
    waitedMs(attemptId, nowMs) {
      const startMs = startTimes.get(attemptId)
      if (startMs !== undefined) return Math.max(1, Math.round(nowMs - startMs))
      if (waiters.has(attemptId)) startTimes.set(attemptId, nowMs)
      return 0
    },
    forget(attemptId) {
      if (waiters.delete(attemptId)) startTimes.delete(attemptId)
    },
  }
}
