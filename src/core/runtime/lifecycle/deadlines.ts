/**
 * One timer for many deadlines, such as the heartbeats and timeouts of all work in flight. Most work ends long before its
 * deadline, so a timer is set only for the earliest one.
 *
 * The deadlines are in a list in the order of `add`. The timer is never later than the earliest one, but may be earlier:
 * removing or postponing a deadline leaves it alone, and it then fires for nothing. Each time it fires, it scans the list. If
 * the deadlines are fixed and in order, the scan stops at the first that is not due.
 */
import type { Clock, Timer, Timers } from '../clock.ts'
import { withoutContext } from './continuation.ts'

export interface Deadline {
  /** Monotonic time. It may be postponed at any time. After moving it earlier, call `add` again. */
  atMs: number
  /** Called when the deadline has passed, and repeatedly until it is moved or removed. It must not throw. */
  reached(nowMs: number): void
  /** The links in the list of `Deadlines`, or `undefined` while it is not in a list. */
  before: Deadline | undefined
  after: Deadline | undefined
}

export interface Deadlines {
  /** Safe to repeat. */
  add(deadline: Deadline): void
  /** Stops watching a deadline. */
  remove(deadline: Deadline): void
  /** Stops watching all deadlines. */
  close(): void
}

export interface DeadlinesOptions {
  /** A pending deadline keeps the process alive. Default `false`. */
  readonly keepsAlive?: boolean
  /**
   * No deadline is moved while it is in the list. As long as they are added in the order in which they fall due, the timer
   * then looks only at those that have passed. Default `false`.
   */
  readonly areFixed?: boolean
}

export function createDeadline(atMs: number, reached: (nowMs: number) => void): Deadline {
  return { atMs, reached, before: undefined, after: undefined }
}

/** Keeps a deadline that stays in the past from firing in a tight loop. */
const refireMs = 1
/**
 * After a list has become empty this often, it keeps its timer while empty. A list that serves a single call leaves no timer
 * behind.
 */
const keepsTimerAfter = 16

export function createDeadlines(
  clock: Pick<Clock, 'monotonicMs'>,
  timers: Timers,
  { keepsAlive = false, areFixed = false }: DeadlinesOptions = {},
): Deadlines {
  // A circular linked list: `sentinel.after` is the newest entry, and `sentinel.before` the oldest. An entry removed from a
  // Set would survive the next garbage collection, with everything that it references.
  const sentinel = createDeadline(Number.NEGATIVE_INFINITY, () => {})
  sentinel.before = sentinel
  sentinel.after = sentinel
  let timer: Timer | undefined
  let timerAtMs = Number.POSITIVE_INFINITY
  /** No entry is due before an older one. It is only ever true of fixed deadlines. */
  let isSorted = areFixed
  let isReleaseScheduled = false
  let timesEmptied = 0

  function armTimer(atMs: number, nowMs: number): void {
    if (atMs >= timerAtMs) return
    timer?.cancel()
    timerAtMs = atMs
    timer = withoutContext(timers, () =>
      timers.schedule(Math.max(0, atMs - nowMs), fire, { background: !keepsAlive }),
    )
  }

  function cancelTimer(): void {
    timer?.cancel()
    timer = undefined
    timerAtMs = Number.POSITIVE_INFINITY
  }

  /** The deadlines up to `untilMs`: oldest first if they are fixed, otherwise newest first. */
  function findDue(untilMs: number): readonly Deadline[] {
    const entries: Deadline[] = []
    for (
      let entry = sentinel.before;
      entry !== undefined && entry !== sentinel;
      entry = entry.before
    ) {
      if (entry.atMs <= untilMs) entries.push(entry)
      else if (isSorted) break
    }
    return areFixed ? entries : entries.reverse()
  }

  /** A full scan also finds out whether the list is sorted again. */
  function earliestMs(): number {
    if (isSorted && sentinel.before !== sentinel) return (sentinel.before as Deadline).atMs
    let atMs = Number.POSITIVE_INFINITY
    isSorted = areFixed
    for (
      let entry = sentinel.after;
      entry !== undefined && entry !== sentinel;
      entry = entry.after
    ) {
      if (entry.atMs > atMs) isSorted = false
      else atMs = entry.atMs
    }
    return atMs
  }

  function fire(): void {
    timer = undefined
    timerAtMs = Number.POSITIVE_INFINITY
    const nowMs = clock.monotonicMs()
    for (const entry of findDue(nowMs)) {
      // An earlier callback may have postponed or removed this entry.
      if (entry.atMs <= nowMs && entry.before !== undefined) entry.reached(nowMs)
    }
    const nextMs = earliestMs()
    const isExact = areFixed && isSorted && nextMs > nowMs
    armTimer(isExact ? nextMs : Math.max(nextMs, nowMs + refireMs), nowMs)
  }

  function releaseProcess(): void {
    isReleaseScheduled = false
    if (sentinel.after === sentinel) cancelTimer()
  }

  /**
   * The timer of an empty list must not keep the process alive. A busy list only marks it as background, which is cheaper than
   * a new timer for each call.
   */
  function removeAndRelease(deadline: Deadline): void {
    remove(deadline)
    if (sentinel.after !== sentinel) return
    timesEmptied += 1
    if (timesEmptied > keepsTimerAfter && timer?.setBackground) timer.setBackground(true)
    else if (!isReleaseScheduled) {
      // Deferred, because the next deadline is often added in the same tick.
      isReleaseScheduled = true
      timers.defer(releaseProcess)
    }
  }

  return {
    add(deadline) {
      if (deadline.before === undefined) {
        const next = sentinel.after as Deadline
        if (keepsAlive && next === sentinel) timer?.setBackground?.(false)
        if (deadline.atMs < next.atMs) isSorted = false
        deadline.before = sentinel
        deadline.after = next
        next.before = deadline
        sentinel.after = deadline
      }
      if (deadline.atMs < timerAtMs) armTimer(deadline.atMs, clock.monotonicMs())
    },
    remove: keepsAlive ? removeAndRelease : remove,
    close() {
      for (const entry of findDue(Number.POSITIVE_INFINITY)) remove(entry)
      cancelTimer()
    },
  }
}

function remove(deadline: Deadline): void {
  const { before, after } = deadline
  if (before === undefined || after === undefined) return
  before.after = after
  after.before = before
  deadline.before = undefined
  deadline.after = undefined
}
