/**
 * Hands a message that this consumer cannot read to the other consumers. A delay alone does not, because the engine lets
 * the consumer that delayed a message watch its due time. So the message goes back at once and this consumer takes nothing
 * for a moment, which makes the engine wake another one.
 */
import type { Settlement } from '../../../ports/queue-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'

export interface Handover {
  /** Whether the consumer must take nothing now. */
  isPaused(): boolean
  /** @returns the settlement to send instead. */
  settlementFor(messageId: string, how: Settlement): Settlement
}

const pauseMs = 250
/** The least time between two pauses if the consumer has other work, or if no other consumer took the message. */
const cooldownMs = 2_000

export function handover({ clock, timers }: Runtime, resumed: () => void): Handover {
  const offered = new Set<string>()
  let isPaused = false
  let needsCooldown = false
  let cooldownEndsMs = 0

  function pause(): void {
    offered.clear()
    isPaused = true
    needsCooldown = false
    cooldownEndsMs = clock.monotonicMs() + cooldownMs
    timers.schedule(pauseMs, () => {
      isPaused = false
      resumed()
    })
  }

  return {
    isPaused: () => isPaused,
    settlementFor(messageId, how) {
      if (how.outcome !== 'retry' || how.isForOthers !== true) {
        needsCooldown = true
        return how
      }
      if (!isPaused) {
        needsCooldown ||= offered.has(messageId)
        if (needsCooldown && clock.monotonicMs() < cooldownEndsMs) return how
        pause()
      }
      offered.add(messageId)
      return { ...how, delayMs: 0 }
    },
  }
}
