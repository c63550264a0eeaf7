/**
 * A span is the unit of an aggregation's state: a session, or a slice of time that fixed windows share. This module
 * tracks which spans are stored, so that a commit writes only the others.
 */
import { LimitExceededError } from '../../../core/errors/errors.ts'

export interface Span {
  readonly key: string
  startMs: number
  /** Exclusive. */
  endMs: number
  /** `undefined` once a session has closed. */
  state: unknown
  /** The set that contains it: the changed spans, or those of the segment that has its latest row. */
  home: Set<Span>
}

/** The state of one key. Each list is sorted by start and by end alike. */
export interface KeyState {
  readonly key: string
  readonly spans: Span[]
  /** Whole sliding windows from a snapshot of 0.5. They cannot be cut into slices, and get no further events. */
  imported?: Span[]
  /** When it is next visited. */
  dueMs: number
}

export type WindowRow = readonly [key: string, startMs: number, endMs: number, content: unknown]

/** What differs between fixed windows and sessions. All windows that end at or before `closedMs` have closed. */
export interface WindowRules {
  /** Returns `false`, and changes nothing, if the event is late. */
  add(of: KeyState, atMs: number, input: unknown, closedMs: number): boolean
  /** When a window of this key next closes, or a span expires. `Infinity` if the key has no state. */
  dueMs(of: KeyState, closedMs: number): number
  /** Drops what expires at `dueMs`. @returns the window that ends then, with its state. */
  close(of: KeyState, dueMs: number): WindowRow | undefined
  /** Adds a stored span, which replaces its earlier versions. */
  load(of: KeyState, span: Span, closedMs: number): void
}

export interface SpanTracker {
  /** The spans that `windowsMax` limits, and the imported ones. */
  readonly counts: { open: number; imported: number }
  /** @throws {LimitExceededError} */
  open(key: string, startMs: number, endMs: number, state: unknown): Span
  markChanged(span: Span): void
  /** Returns the changed spans, which stay in this set until they change again or expire. */
  takeChanged(): Set<Span>
}

export function createSpanTracker(windowsMax: number): SpanTracker {
  const counts = { open: 0, imported: 0 }
  let changed = new Set<Span>()
  return {
    counts,
    open(key, startMs, endMs, state) {
      if (counts.open >= windowsMax) {
        throw new LimitExceededError(
          `${counts.open} windows or slices are open, and windowsMax is ${windowsMax}`,
        )
      }
      const span = { key, startMs, endMs, state, home: changed }
      changed.add(span)
      counts.open += 1
      return span
    },
    markChanged(span) {
      if (span.home === changed) return
      span.home.delete(span)
      span.home = changed.add(span)
    },
    takeChanged() {
      const taken = changed
      changed = new Set()
      return taken
    },
  }
}

export function firstEndingAfter(spans: readonly Span[], timeMs: number): number {
  let low = 0
  let high = spans.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((spans[middle] as Span).endMs > timeMs) high = middle
    else low = middle + 1
  }
  return low
}

/** @returns the removed spans. Their rows are garbage from now on. */
export function removeSpans(spans: Span[], index: number, count: number): Span[] {
  const removed = spans.splice(index, count)
  for (const span of removed) span.home.delete(span)
  return removed
}

/** A span only grows, so those that it overlaps are its earlier versions. @returns them. */
export function replaceOverlapped(spans: Span[], span: Span): Span[] {
  const index = firstEndingAfter(spans, span.startMs)
  let count = 0
  while ((spans[index + count]?.startMs ?? Infinity) < span.endMs) count += 1
  const replaced = removeSpans(spans, index, count)
  spans.splice(index, 0, span)
  span.home.add(span)
  return replaced
}
