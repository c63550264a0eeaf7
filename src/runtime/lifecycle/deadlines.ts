/**
 * One timer for many deadlines, such as the heartbeats and timeouts of all work in flight. Most work ends long before its
 * deadline, so a timer is set only for the earliest one.
 */
import type { Clock, Timer, Timers } from '../clock.ts'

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
  remove(deadline: Deadline): void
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

export function deadlineOf(atMs: number, reached: (nowMs: number) => void): Deadline {
  return { atMs, reached, before: undefined, after: undefined }
}

/** Keeps a deadline that stays in the past from firing in a tight loop. */
const againMs = 1
/**
 * After a list has become empty this often, it keeps its timer while empty. A list that serves a single call leaves no timer
 * behind.
 */
const keepsTimerAfter = 16

export function deadlines(
  clock: Pick<Clock, 'monotonicMs'>,
  timers: Timers,
  { keepsAlive = false, areFixed = false }: DeadlinesOptions = {},
): Deadlines {
  // A circular linked list, newest first. An entry removed from a Set would survive the next garbage collection, with
  // everything that it references.
  const ring = deadlineOf(Number.NEGATIVE_INFINITY, () => {})
  ring.before = ring
  ring.after = ring
  let timer: Timer | undefined
  let timerAtMs = Number.POSITIVE_INFINITY
  let isSorted = areFixed
  let isReleasePlanned = false
  let emptied = 0

  function waitUntil(atMs: number, nowMs: number): void {
    if (atMs >= timerAtMs) return
    timer?.cancel()
    timerAtMs = atMs
    timer = timers.schedule(Math.max(0, atMs - nowMs), fire, { background: !keepsAlive })
  }

  function cancelTimer(): void {
    timer?.cancel()
    timer = undefined
    timerAtMs = Number.POSITIVE_INFINITY
  }

  /** The deadlines up to `untilMs`: oldest first if they are fixed, otherwise newest first. */
  function due(untilMs: number): readonly Deadline[] {
    const found: Deadline[] = []
    for (let one = ring.before; one !== undefined && one !== ring; one = one.before) {
      if (one.atMs <= untilMs) found.push(one)
      else if (isSorted) break
    }
    return areFixed ? found : found.reverse()
  }

  function earliestMs(): number {
    if (isSorted && ring.before !== ring) return (ring.before as Deadline).atMs
    let atMs = Number.POSITIVE_INFINITY
    isSorted = areFixed
    for (let one = ring.after; one !== undefined && one !== ring; one = one.after) {
      if (one.atMs > atMs) isSorted = false
      else atMs = one.atMs
    }
    return atMs
  }

  function fire(): void {
    timer = undefined
    timerAtMs = Number.POSITIVE_INFINITY
    const nowMs = clock.monotonicMs()
    for (const one of due(nowMs)) {
      if (one.atMs <= nowMs && one.before !== undefined) one.reached(nowMs)
    }
    const nextMs = earliestMs()
    const isExact = areFixed && isSorted && nextMs > nowMs
    waitUntil(isExact ? nextMs : Math.max(nextMs, nowMs + againMs), nowMs)
  }

  function releaseProcess(): void {
    isReleasePlanned = false
    if (ring.after === ring) cancelTimer()
  }

  function removeAndRelease(deadline: Deadline): void {
    remove(deadline)
    if (ring.after !== ring) return
    emptied += 1
    if (emptied > keepsTimerAfter && timer?.setBackground) timer.setBackground(true)
    else if (!isReleasePlanned) {
      // Deferred, because the next deadline is often added in the same tick.
      isReleasePlanned = true
      timers.defer(releaseProcess)
    }
  }

  return {
    add(deadline) {
      if (deadline.before === undefined) {
        const next = ring.after as Deadline
        if (keepsAlive && next === ring) timer?.setBackground?.(false)
        if (deadline.atMs < next.atMs) isSorted = false
        deadline.before = ring
        deadline.after = next
        next.before = deadline
        ring.after = deadline
      }
      if (deadline.atMs < timerAtMs) waitUntil(deadline.atMs, clock.monotonicMs())
    },
    remove: keepsAlive ? removeAndRelease : remove,
    close() {
      for (const one of due(Number.POSITIVE_INFINITY)) remove(one)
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
