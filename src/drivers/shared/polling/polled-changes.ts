/**
 * Emulates change notifications by polling: soon after a change, and once a second while nothing changes. Writes of this
 * process notify at once.
 */

import type { Timer, Timers } from '../../../runtime/clock.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { topicSubscribers } from '../../../runtime/notifier.ts'

const soonMs = 100
const idleMs = 1_000

export interface PolledChanges {
  /** @returns an idempotent function that stops watching. */
  watch(topic: string, wake: () => void): () => void
  /** Reports a change made by this process. */
  notify(topic: string): void
  close(): void
}

/** @param readVersion returns a value that differs after each change. */
export function polledChanges(
  timers: Timers,
  outage: Outage,
  look: (topic: string) => Promise<string | null>,
): PolledChanges {
  const listeners = topicSubscribers()
  const looks = new Map<string, Timer | undefined>()

  function begin(topic: string): void {
    let seen: string | null | undefined
    let delayMs = soonMs
    async function poll(): Promise<void> {
      // The first successful poll after an outage finds the changes made during it.
      const found = await outage.track(look(topic)).catch(() => seen)
      if (!looks.has(topic)) return
      const isChanged = seen !== undefined && found !== seen
      seen = found
      delayMs = isChanged ? soonMs : Math.min(idleMs, delayMs * 2)
      looks.set(
        topic,
        timers.schedule(delayMs, () => void poll(), { background: true }),
      )
      if (isChanged) listeners.notify(topic)
    }
    looks.set(topic, undefined)
    void poll()
  }
  function end(topic: string): void {
    looks.get(topic)?.cancel()
    looks.delete(topic)
  }

  return {
    watch(topic, wake) {
      const remove = listeners.add(topic, wake)
      if (!looks.has(topic)) begin(topic)
      return () => {
        remove()
        if (!listeners.has(topic)) end(topic)
      }
    },
    notify: listeners.notify,
    close() {
      for (const topic of [...looks.keys()]) end(topic)
    },
  }
}
