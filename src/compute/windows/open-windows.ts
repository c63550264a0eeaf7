/**
 * The window operator: keeps the state of each open window of each key, and closes those that the watermark has passed.
 * An event counts in all of its windows or in none.
 */
import { LimitExceededError } from '../../errors.ts'
import type { Accumulator } from './summary.ts'
import { type FixedWindow, firstStartMs, type Window } from './window.ts'

interface Span {
  startMs: number
  endMs: number
  state: unknown
}

export type WindowRow = readonly [key: string, startMs: number, endMs: number, content: unknown]

export interface OpenWindows {
  size(): number
  /** No window ends before this. */
  earliestEndMs(): number
  /**
   * Returns `false`, and changes nothing, if the event is late.
   * @throws {LimitExceededError} if the event needs a new window and `windowsMax` are open. Nothing changes then either.
   */
  add(key: string, atMs: number, input: unknown, watermarkMs: number): boolean
  /** Visits every key. @returns the results, in the order of their ends. */
  close(watermarkMs: number): WindowRow[]
  save(): Iterable<WindowRow>
  /** Rows must be loaded in the order in which `save` returned them. */
  load(row: WindowRow): void
}

function firstEndingAfter(spans: readonly Span[], timeMs: number): number {
  let low = 0
  let high = spans.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((spans[middle] as Span).endMs > timeMs) high = middle
    else low = middle + 1
  }
  return low
}

export function createOpenWindows(
  window: Window,
  accumulator: Accumulator,
  windowsMax: number,
): OpenWindows {
  /** Each list is sorted by start and by end alike, and is not empty. */
  const byKey = new Map<string, Span[]>()
  let size = 0
  let earliestEndMs = Infinity

  function open(key: string, spans: Span[], index: number, startMs: number, endMs: number): Span {
    const span = { startMs, endMs, state: accumulator.empty() }
    if (spans.length === 0) byKey.set(key, spans)
    spans.splice(index, 0, span)
    size += 1
    earliestEndMs = Math.min(earliestEndMs, endMs)
    return span
  }

  function requireCapacity(more: number): void {
    if (more === 0 || size + more <= windowsMax) return
    throw new LimitExceededError(`${size} windows are open, and windowsMax is ${windowsMax}`)
  }

  function addToFixed(fixed: FixedWindow, key: string, atMs: number, input: unknown): void {
    const { sizeMs, everyMs } = fixed
    const spans = byKey.get(key) ?? []
    const firstMs = firstStartMs(fixed, atMs)
    let index = firstEndingAfter(spans, atMs)
    const existing = firstEndingAfter(spans, atMs + sizeMs) - index
    requireCapacity(Math.floor((atMs - firstMs) / everyMs) + 1 - existing)
    for (let startMs = firstMs; startMs <= atMs; startMs += everyMs, index++) {
      let span = spans[index]
      if (span?.startMs !== startMs) span = open(key, spans, index, startMs, startMs + sizeMs)
      span.state = accumulator.add(span.state, input)
    }
  }

  function addToSession(key: string, atMs: number, endMs: number, input: unknown): void {
    const spans = byKey.get(key) ?? []
    const index = firstEndingAfter(spans, atMs)
    let span = spans[index]
    if (span === undefined || span.startMs >= endMs) {
      requireCapacity(1)
      span = open(key, spans, index, atMs, endMs)
    }
    span.startMs = Math.min(span.startMs, atMs)
    span.endMs = Math.max(span.endMs, endMs)
    span.state = accumulator.add(span.state, input)
    const next = spans[index + 1]
    if (next === undefined || next.startMs >= span.endMs) return
    // The event bridges two sessions.
    span.endMs = next.endMs
    span.state = accumulator.merge(span.state, next.state)
    spans.splice(index + 1, 1)
    size -= 1
  }

  return {
    size: () => size,
    earliestEndMs: () => earliestEndMs,
    add(key, atMs, input, watermarkMs) {
      if (window.window === 'session') {
        // It may belong to a session that is closed and forgotten.
        if (atMs < watermarkMs) return false
        addToSession(key, atMs, atMs + window.gapMs, input)
      } else {
        if (firstStartMs(window, atMs) + window.sizeMs <= watermarkMs) return false
        addToFixed(window, key, atMs, input)
      }
      return true
    },
    close(watermarkMs) {
      const closed: WindowRow[] = []
      earliestEndMs = Infinity
      for (const [key, spans] of byKey) {
        for (const { startMs, endMs, state } of spans.splice(
          0,
          firstEndingAfter(spans, watermarkMs),
        )) {
          closed.push([key, startMs, endMs, accumulator.result(state)])
        }
        if (spans[0] === undefined) byKey.delete(key)
        else earliestEndMs = Math.min(earliestEndMs, spans[0].endMs)
      }
      size -= closed.length
      return closed.sort((one, other) => one[2] - other[2])
    },
    *save() {
      for (const [key, spans] of byKey) {
        for (const { startMs, endMs, state } of spans)
          yield [key, startMs, endMs, accumulator.save?.(state) ?? state]
      }
    },
    load([key, startMs, endMs, saved]) {
      const spans = byKey.get(key) ?? []
      open(key, spans, spans.length, startMs, endMs).state = accumulator.load?.(saved) ?? saved
    },
  }
}
