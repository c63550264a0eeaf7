/**
 * The backoff between attempts at SQLite's write lock. SQLite has no wait queue, so waiters retry often and with jitter, and a
 * process that has been writing continuously yields for a moment.
 */
import { monotonicMs } from '../clock.ts'

export interface WriteLockBackoff {
  onBusy(): void
  onAcquired(): void
  /** Called when the queue is empty, which ends the burst. */
  onIdle(): void
  nextDelayMs(): number
}

/** The longest delay between two attempts, before jitter. */
const stepMsMax = 8
const burstMs = 40
const yieldMs = 2

export function writeLockBackoff(): WriteLockBackoff {
  let failures = 0
  let burstEndsMs = 0
  return {
    onBusy() {
      failures++
    },
    onAcquired() {
      failures = 0
    },
    onIdle() {
      failures = 0
      burstEndsMs = 0
    },
    nextDelayMs() {
      if (failures > 0) return Math.min(stepMsMax, failures) * (0.5 + Math.random())
      const nowMs = monotonicMs()
      if (burstEndsMs === 0) burstEndsMs = nowMs + burstMs
      if (nowMs < burstEndsMs) return 0
      burstEndsMs = 0
      return yieldMs
    },
  }
}
