/**
 * Hands a message that this consumer cannot read to the other consumers. A delay alone does not, because the engine lets
 * the consumer that delayed a message watch its due time. So the message goes back at once and this consumer takes nothing
 * for a moment, which makes the engine wake another one.
 */
import type { Settlement } from '../../../core/ports/queue-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

export interface Handover {
  /** Whether the consumer must take nothing now. */
  isPaused(): boolean
  /** @returns the settlement to send instead. */
  settlementFor(messageId: string, settlement: Settlement): Settlement
}

const pauseMs = 250
/** The least time between two pauses if the consumer has other work, or if no other consumer took the message. */
const cooldownMs = 2_000

export function createHandover({ clock, timers }: Runtime, onResume: () => void): Handover {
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
      onResume()
    })
  }

  return {
    isPaused: () => isPaused,
    settlementFor(messageId, settlement) {
      if (settlement.outcome !== 'retry' || settlement.isForOthers !== true) {
        needsCooldown = true
        return settlement
      }
      if (!isPaused) {
        needsCooldown ||= offered.has(messageId)
        if (needsCooldown && clock.monotonicMs() < cooldownEndsMs) return settlement
        pause()
      }
      offered.add(messageId)
      return { ...settlement, delayMs: 0 }
    },
  }
}
