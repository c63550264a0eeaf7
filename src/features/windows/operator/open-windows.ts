/**
 * The window operator: keeps the state of each key, and closes the windows that the watermark has passed. An event counts
 * in those of its windows that are open.
 *
 * The *watermark* is the event time up to which the input counts as complete. The state of a key is a list of spans
 * (`spans.ts`), and `rules` has what differs between sessions and fixed windows. This file decides when each key is visited:
 *
 * - `dueMs` of a key is never later than the next time at which one of its windows closes or a span expires. It may be earlier.
 * - Each key in `byKey` has an entry in `queue` at its `dueMs`. Entries are never moved, so one with another time is skipped.
 *
 * For example, with sessions and a gap of 10, an event at 0 makes its key due at 10. An event at 5 extends the session to 15,
 * and leaves the queue alone. At the watermark 10 the key is visited, closes nothing, and is scheduled for 15.
 */
import type { Accumulator } from '../summaries/summary.ts'
import { firstStartMs, gridOf, type Window } from '../window.ts'
import { createSessionRules, isOpen } from './sessions.ts'
import { createSliceRules } from './slices.ts'
import {
  createSpanTracker,
  type KeyState,
  type Span,
  type SpanTracker,
  type WindowRow,
} from './spans.ts'

export interface OperatorOptions {
  readonly window: Window
  readonly accumulator: Accumulator
  readonly windowsMax: number
}

export interface OperatorTime {
  /** All windows that end at or before this have closed, and no other. */
  closedMs: number
  /** The watermark of the last snapshot of 0.5. */
  readonly importedMs: number
}

export interface OpenWindows extends Pick<SpanTracker, 'markChanged' | 'takeChanged'> {
  readonly time: Readonly<OperatorTime>
  /** The number of open sessions, windows or slices. */
  size(): number
  /** No window ends before this. */
  earliestEndMs(): number
  /** No window that has yet to close starts before this. For sessions, it visits every key. */
  earliestStartMs(): number
  /**
   * Returns `false`, and changes nothing, if the event is late.
   * @throws {LimitExceededError} if the event needs a new span and `windowsMax` are open. Nothing changes then either.
   */
  add(key: string, atMs: number, input: unknown): boolean
  /**
   * Closes windows up to the watermark, but stops at the first end after `countMax` of them.
   * @returns the windows with their states, in the order of their ends.
   */
  close(watermarkMs: number, countMax: number): WindowRow[]
  save(span: Span): WindowRow
  /** Rows must be loaded in the order of their commits. @param home gets the span, unless it has expired. */
  load(row: WindowRow, home: Set<Span>): void
}

export function createOpenWindows(
  { window, accumulator, windowsMax }: OperatorOptions,
  time: OperatorTime,
): OpenWindows {
  const tracker = createSpanTracker(windowsMax)
  const rules =
    window.window === 'session'
      ? createSessionRules(window.gapMs, accumulator, tracker, time.importedMs)
      : createSliceRules(window, accumulator, tracker)
  const { save = (state) => state, load = (saved) => saved } = accumulator
  const byKey = new Map<string, KeyState>()
  const queue = createDueQueue<KeyState>()
  const stateOf = (key: string): KeyState => byKey.get(key) ?? { key, spans: [], dueMs: Infinity }

  /** A key that becomes due later keeps its place in the queue, and is scheduled again from there. */
  function schedule(of: KeyState, afterMs: number): void {
    const dueMs = rules.dueMs(of, afterMs)
    if (dueMs >= of.dueMs) return
    of.dueMs = dueMs
    byKey.set(of.key, of)
    queue.push(dueMs, of)
  }

  return {
    time,
    markChanged: tracker.markChanged,
    takeChanged: tracker.takeChanged,
    size: () => tracker.counts.open + tracker.counts.imported,
    earliestEndMs: queue.firstMs,
    earliestStartMs() {
      let startMs = firstStartMs(gridOf(window), time.closedMs)
      if (window.window !== 'session') return startMs
      for (const { spans } of byKey.values())
        startMs = Math.min(startMs, spans.find(isOpen)?.startMs ?? Infinity)
      return startMs
    },
    add(key, atMs, input) {
      const of = stateOf(key)
      if (!rules.add(of, atMs, input, time.closedMs)) return false
      // The windows of an event end after it, so only an event before `dueMs` can make the key due earlier.
      if (atMs < of.dueMs) schedule(of, time.closedMs)
      return true
    },
    close(watermarkMs, countMax) {
      const closed: WindowRow[] = []
      for (let dueMs = queue.firstMs(); dueMs <= watermarkMs; dueMs = queue.firstMs()) {
        // It stops only between two different times, because `closedMs` promises that all windows up to it have closed.
        if (closed.length >= countMax && dueMs > time.closedMs) return closed
        time.closedMs = dueMs
        const of = queue.pop()
        if (of.dueMs !== dueMs) continue
        const row = rules.close(of, dueMs)
        if (row !== undefined) closed.push(row)
        of.dueMs = Infinity
        schedule(of, dueMs)
        if (of.dueMs === Infinity) byKey.delete(of.key)
      }
      time.closedMs = Math.max(time.closedMs, watermarkMs)
      return closed
    },
    save: (span) => [span.key, span.startMs, span.endMs, isOpen(span) ? save(span.state) : null],
    load([key, startMs, endMs, saved], home) {
      const of = stateOf(key)
      const state = saved === null ? undefined : load(saved)
      rules.load(of, { key, startMs, endMs, state, home }, time.closedMs)
      schedule(of, time.closedMs)
    },
  }
}

interface DueQueue<Item> {
  /** `Infinity` if the queue is empty. */
  firstMs(): number
  push(dueMs: number, item: Item): void
  /** Removes the earliest item. The queue must not be empty. */
  pop(): Item
}

/** A binary min-heap of due times, so that closing windows visits only the keys that have one to close. */
function createDueQueue<Item>(): DueQueue<Item> {
  const times: number[] = []
  const items: Item[] = []
  const timeAt = (index: number): number => times[index] ?? Infinity

  function place(index: number, dueMs: number, item: Item): void {
    times[index] = dueMs
    items[index] = item
  }

  return {
    firstMs: () => timeAt(0),
    push(dueMs, item) {
      let index = times.length
      place(index, dueMs, item)
      while (index > 0) {
        const parent = (index - 1) >> 1
        if (timeAt(parent) <= dueMs) break
        place(index, timeAt(parent), items[parent] as Item)
        index = parent
      }
      place(index, dueMs, item)
    },
    pop() {
      const first = items[0] as Item
      const dueMs = times.pop() as number
      const item = items.pop() as Item
      if (times.length === 0) return first
      let index = 0
      for (let child = 1; child < times.length; child = 2 * index + 1) {
        if (timeAt(child + 1) < timeAt(child)) child += 1
        if (timeAt(child) >= dueMs) break
        place(index, timeAt(child), items[child] as Item)
        index = child
      }
      place(index, dueMs, item)
      return first
    },
  }
}
