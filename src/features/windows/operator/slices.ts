/**
 * Tumbling and sliding windows. Time is cut into slices at every start and end of a window. An event is added to its one
 * slice, and a window is merged from its slices when it closes. A tumbling window is a single slice.
 */
import type { Accumulator } from '../summaries/summary.ts'
import { type FixedWindow, firstStartMs } from '../window.ts'
import {
  firstEndingAfter,
  type KeyState,
  removeSpans,
  replaceOverlapped,
  type Span,
  type SpanTracker,
  type WindowRules,
} from './spans.ts'

export function createSliceRules(
  window: FixedWindow,
  { empty, add, merge }: Accumulator,
  tracker: SpanTracker,
): WindowRules {
  const { sizeMs, everyMs } = window
  const { counts } = tracker
  const firstEndMs = (atMs: number): number => firstStartMs(window, atMs) + sizeMs
  const lastStartMs = (atMs: number): number => firstStartMs(window, atMs + sizeMs) - everyMs

  function dueMs({ spans, imported }: KeyState, closedMs: number): number {
    const slice = spans[firstEndingAfter(spans, firstStartMs(window, closedMs))]
    return Math.min(
      slice === undefined ? Infinity : firstEndMs(Math.max(slice.startMs, closedMs)),
      imported?.[firstEndingAfter(imported, closedMs)]?.endMs ?? Infinity,
    )
  }

  function mergeSlices(into: unknown, { spans }: KeyState, fromMs: number, toMs: number): unknown {
    let state = into
    const end = firstEndingAfter(spans, toMs)
    for (let index = firstEndingAfter(spans, fromMs); index < end; index++)
      state = merge(state, (spans[index] as Span).state)
    return state
  }

  function withImported(state: unknown, { imported }: KeyState, endMs: number): unknown {
    const whole = imported?.[firstEndingAfter(imported, endMs - 1)]
    return whole?.endMs === endMs ? merge(merge(empty(), whole.state), state) : state
  }

  return {
    dueMs,
    add({ key, spans }, atMs, input, closedMs) {
      const lastMs = lastStartMs(atMs)
      if (lastMs + sizeMs <= closedMs) return false
      const index = firstEndingAfter(spans, atMs)
      let slice = spans[index]
      if (slice === undefined || slice.startMs > atMs) {
        const endMs = firstEndMs(atMs)
        const startMs = Math.max(lastMs, endMs - everyMs)
        slice = tracker.open(key, startMs, Math.min(lastMs + everyMs, endMs), empty())
        spans.splice(index, 0, slice)
      }
      slice.state = add(slice.state, input)
      tracker.markChanged(slice)
      return true
    },
    close(of, endMs) {
      const { key, spans, imported } = of
      const startMs = endMs - sizeMs
      const state =
        sizeMs === everyMs
          ? (spans[0] as Span).state
          : withImported(mergeSlices(empty(), of, startMs, endMs), of, endMs)
      counts.open -= removeSpans(spans, 0, firstEndingAfter(spans, startMs + everyMs)).length
      if (imported?.[0]?.endMs === endMs) counts.imported -= removeSpans(imported, 0, 1).length
      return [key, startMs, endMs, state]
    },
    load(of, span, closedMs) {
      if (lastStartMs(span.startMs) + sizeMs <= closedMs) return
      if (span.endMs - span.startMs <= everyMs) {
        counts.open += 1 - replaceOverlapped(of.spans, span).length
        return
      }
      of.imported ??= []
      const index = firstEndingAfter(of.imported, span.endMs - 1)
      if (of.imported[index]?.endMs === span.endMs) removeSpans(of.imported, index, 1)
      else counts.imported += 1
      of.imported.splice(index, 0, span)
      span.home.add(span)
    },
  }
}
