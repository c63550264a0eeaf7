/**
 * Wake-ups of those who stand in line for a lease: the engine sends the attempt whose turn it may be to the channel
 * of its process. A message is an attempt, a blank, and for how many milliseconds to wait: the second in line hears
 * when the turn of the first is over.
 */

import type { LeaseRequest } from '../../ports/lease-store.ts'
import type { Timers } from '../../runtime/clock.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'

export interface LeaseWakes {
  readonly channel: string
  /** Makes ready for a wake, before the question leaves. @returns the mark of the place: fair, unfair or none. */
  placeFor(request: LeaseRequest): Promise<'f' | 'u' | ''>
  isWaiting(attemptId: string): boolean
  /** It got its lease or went away: no wake comes afterwards. */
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
      // Without a channel the place is worth taking all the same: who stands in it also asks by itself. The connection
      // reports the failure.
      await subscribed().catch(() => {})
      return line.fair || shared !== undefined ? 'f' : 'u'
    },
    isWaiting: (attemptId) => wakes.has(attemptId),
    forget: (attemptId) => void wakes.delete(attemptId),
  }
}
