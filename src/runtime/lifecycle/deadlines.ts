/**
 * One timer for many deadlines: heartbeats, timeouts and pauses of all work in flight. Most of what has
 * a time limit ends long before, so adding one costs no timer, and only the earliest is waited for.
 */
import type { Clock, Timer, Timers } from '../clock.ts'

export interface Deadline {
  /** Monotonic. May be moved to later at any time; to earlier by `add`. */
  atMs: number
  /** Called once it has passed, and again while it stays in the past: move or remove it. Must not throw. */
  reached(nowMs: number): void
  /** Neighbours in the list of `Deadlines`; `undefined` while it is in none. */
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

/** A deadline that nobody moved must not come back at once, for ever. */
const againMs = 1
/** A list that has run empty so often keeps its timer while it is empty. One that serves a single call leaves none behind. */
const keepsTimerAfter = 16

export function deadlines(
  clock: Pick<Clock, 'monotonicMs'>,
  timers: Timers,
  { keepsAlive = false, areFixed = false }: DeadlinesOptions = {},
): Deadlines {
  // A linked list, newest first: what was removed from a Set outlives the next collection of garbage, with all that it knows.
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

  /** Those that are not after `untilMs`: oldest first if they are fixed, else newest first. */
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
      // Not at once: the next deadline is often added in the same turn.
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
