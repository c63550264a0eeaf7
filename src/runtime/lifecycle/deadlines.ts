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

export function deadlineOf(atMs: number, reached: (nowMs: number) => void): Deadline {
  return { atMs, reached, before: undefined, after: undefined }
}

/** A deadline that nobody moved must not come back at once, for ever. */
const againMs = 1

export function deadlines(clock: Pick<Clock, 'monotonicMs'>, timers: Timers): Deadlines {
  // A linked list: what was removed from a Set outlives the next collection of garbage, with all that it knows.
  const ring = { atMs: Number.POSITIVE_INFINITY, reached() {} } as unknown as Required<Deadline>
  ring.before = ring
  ring.after = ring
  let timer: Timer | undefined
  let timerAtMs = Number.POSITIVE_INFINITY

  function waitUntil(atMs: number, nowMs: number): void {
    if (atMs >= timerAtMs) return
    timer?.cancel()
    timerAtMs = atMs
    timer = timers.schedule(Math.max(0, atMs - nowMs), fire, { background: true })
  }

  function all(): readonly Deadline[] {
    const found: Deadline[] = []
    for (let one = ring.after; one !== undefined && one !== ring; one = one.after) found.push(one)
    return found
  }

  function fire(): void {
    timer = undefined
    timerAtMs = Number.POSITIVE_INFINITY
    const nowMs = clock.monotonicMs()
    for (const one of all()) {
      if (one.atMs <= nowMs && one.before !== undefined) one.reached(nowMs)
    }
    let nextMs = Number.POSITIVE_INFINITY
    for (const { atMs } of all()) nextMs = Math.min(nextMs, atMs)
    if (nextMs < Number.POSITIVE_INFINITY) waitUntil(Math.max(nextMs, nowMs + againMs), nowMs)
  }

  return {
    add(deadline) {
      if (deadline.before === undefined) {
        const next = ring.after as Deadline
        deadline.before = ring
        deadline.after = next
        next.before = deadline
        ring.after = deadline
      }
      if (deadline.atMs < timerAtMs) waitUntil(deadline.atMs, clock.monotonicMs())
    },
    remove,
    close() {
      for (const one of all()) remove(one)
      timer?.cancel()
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
