/**
 * Wakes the waiters for a lease. The engine publishes the id of the next attempt on the channel of its process, followed by a
 * space and a delay in milliseconds. The delay wakes the second waiter when the first one's turn has expired.
 */

import type { LeaseRequest } from '../../ports/lease-store.ts'
import type { Timers } from '../../runtime/clock.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'

export interface LeaseWakes {
  readonly channel: string
  /**
   * Prepares for a wake-up. Call it before sending the request.
   * @returns the flag for the wait queue: fair, unfair, or empty if the request does not wait.
   */
  placeFor(request: LeaseRequest): Promise<'f' | 'u' | ''>
  isWaiting(attemptId: string): boolean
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
  const wakes = new Map<string, () => void>()
  const subscribed = openOnce(() => subscribe(channel, listener))
  const wake = (attemptId: string): void => wakes.get(attemptId)?.()
  const listener: ChannelListener = {
    message(text) {
      const [attemptId = '', delayMs] = text.split(' ')
      if (!wakes.has(attemptId)) return
      if (Number(delayMs) === 0) wake(attemptId)
      else timers.schedule(Number(delayMs) + 5, () => wake(attemptId), { background: true })
    },
    missed() {
      for (const attemptId of [...wakes.keys()]) wake(attemptId)
    },
  }
  return {
    channel,
    async placeFor({ line, attemptId, shared }) {
      if (!line) return ''
      wakes.set(attemptId, () => line.wake())
      // Join the queue even if the subscription fails, because waiters also poll. The connection reports the failure.
      await subscribed().catch(() => {})
      return line.fair || shared !== undefined ? 'f' : 'u'
    },
    isWaiting: (attemptId) => wakes.has(attemptId),
    forget: (attemptId) => void wakes.delete(attemptId),
  }
}
