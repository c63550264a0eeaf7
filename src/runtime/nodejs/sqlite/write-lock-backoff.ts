/**
 * The backoff between attempts at SQLite's write lock. SQLite has no wait queue, so waiters retry often and with jitter, and a
 * process that has been writing continuously yields for a moment.
 */
import { monotonicMs } from '../clock.ts'

export interface WriteLockBackoff {
  refused(): void
  granted(): void
  /** Called when the queue is empty, which ends the burst. */
  rested(): void
  nextDelayMs(): number
}

/** The longest delay between two attempts, before jitter. */
const stepMsMax = 8
const hogMs = 40
const breatheMs = 2

export function writeLockBackoff(): WriteLockBackoff {
  let refusals = 0
  let hogUntilMs = 0
  return {
    refused() {
      refusals++
    },
    granted() {
      refusals = 0
    },
    rested() {
      refusals = 0
      hogUntilMs = 0
    },
    nextDelayMs() {
      if (refusals > 0) return Math.min(stepMsMax, refusals) * (0.5 + Math.random())
      const nowMs = monotonicMs()
      if (hogUntilMs === 0) hogUntilMs = nowMs + hogMs
      if (nowMs < hogUntilMs) return 0
      hogUntilMs = 0
      return breatheMs
    },
  }
}
