/**
 * Emulates change notifications by polling: soon after a change, and once a second while nothing changes. Writes of this
 * process notify at once.
 */

import { alignedDelayMs } from '../../../core/primitives/calls/shared-polls.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { topicSubscribers } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

const activeMs = 100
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
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
  outage: Outage,
  readVersion: (topic: string) => Promise<string | null>,
): PolledChanges {
  const listeners = topicSubscribers()
  const pollTimers = new Map<string, Timer | undefined>()

  function startPolling(topic: string): void {
    let lastVersion: string | null | undefined
    let delayMs = activeMs
    async function poll(): Promise<void> {
      // The first successful poll after an outage finds the changes made during it.
      const version = await outage.track(readVersion(topic)).catch(() => lastVersion)
      if (!pollTimers.has(topic)) return
      // The first version counts as a change, because the watcher may have read just before it.
      const isChanged = version !== lastVersion
      lastVersion = version
      delayMs = isChanged ? activeMs : Math.min(idleMs, delayMs * 2)
      const pauseMs = alignedDelayMs(clock.monotonicMs(), delayMs)
      pollTimers.set(
        topic,
        timers.schedule(pauseMs, () => void poll(), { background: true }),
      )
      if (isChanged) listeners.notify(topic)
    }
    pollTimers.set(topic, undefined)
    void poll()
  }
  function stopPolling(topic: string): void {
    pollTimers.get(topic)?.cancel()
    pollTimers.delete(topic)
  }

  return {
    watch(topic, wake) {
      const remove = listeners.add(topic, wake)
      if (!pollTimers.has(topic)) startPolling(topic)
      return () => {
        remove()
        if (!listeners.has(topic)) stopPolling(topic)
      }
    },
    notify: listeners.notify,
    close() {
      for (const topic of [...pollTimers.keys()]) stopPolling(topic)
    },
  }
}
