/**
 * Local pause detection: a clock that counts only the time in which this process ran. A process that wakes late
 * could not listen, so that time says nothing about the others. Readings are whole milliseconds.
 */
export class RunningClock {
  nowMs: number
  private readonly toleranceMs: number
  private pausedMs = 0
  private graceEndMs = Number.NEGATIVE_INFINITY
  private inGrace = false

  constructor(nowMs: number, everyMs: number) {
    this.nowMs = Math.floor(nowMs)
    this.toleranceMs = Math.ceil(everyMs / 4)
  }

  /** @param dueMs the earliest deadline, by this clock. @returns the length of the pause that has just ended, or 0. */
  advance(monotonicMs: number, dueMs: number): number {
    const lateMs = Math.floor(monotonicMs) - this.wakeAtMs(dueMs)
    const pauseMs = lateMs > this.toleranceMs ? lateMs : 0
    this.pausedMs += pauseMs
    this.nowMs = Math.floor(monotonicMs) - this.pausedMs
    // Timers fire before sockets are read. Only one grace period in a row, or a busy process would never act.
    if (pauseMs > 0 && !this.inGrace) {
      this.inGrace = true
      this.graceEndMs = this.nowMs + this.toleranceMs
    }
    return pauseMs
  }

  /** `false` for a moment after a pause, while the messages that have waited come in. */
  mayAct(): boolean {
    this.inGrace = this.nowMs < this.graceEndMs
    return !this.inGrace
  }

  /** A deadline of this clock as a reading of the monotonic clock. */
  wakeAtMs(dueMs: number): number {
    return Math.max(Math.ceil(dueMs), this.graceEndMs, this.nowMs) + this.pausedMs
  }
}
