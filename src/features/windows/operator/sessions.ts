/**
 * Session windows. A closed session is remembered for one more gap, without its state. That tells a straggler of a closed
 * session, which is late, from one that starts or extends an open session.
 */
import type { Accumulator } from '../summaries/summary.ts'
import {
  firstEndingAfter,
  removeSpans,
  replaceOverlapped,
  type Span,
  type SpanTracker,
  type WindowRules,
} from './spans.ts'

export const isOpen = ({ state }: Span): boolean => state !== undefined

/** @param importedMs sessions that 0.5 had closed by this time are not remembered. */
export function createSessionRules(
  gapMs: number,
  { empty, add, merge }: Accumulator,
  tracker: SpanTracker,
  importedMs: number,
): WindowRules {
  const { counts } = tracker
  const expiryOf = (span: Span | undefined): number =>
    span === undefined || isOpen(span) ? Infinity : span.endMs + gapMs

  return {
    add({ key, spans }, atMs, input, closedMs) {
      const endMs = atMs + gapMs
      const index = firstEndingAfter(spans, atMs)
      let span = spans[index]
      if (span !== undefined && !isOpen(span)) return false
      const isInside = span !== undefined && span.startMs <= atMs
      // It may belong to a session that is closed and forgotten.
      if (!isInside && (endMs <= closedMs || atMs < importedMs)) return false
      if (span === undefined || span.startMs >= endMs) {
        span = tracker.open(key, atMs, endMs, empty())
        spans.splice(index, 0, span)
      }
      span.startMs = Math.min(span.startMs, atMs)
      span.endMs = Math.max(span.endMs, endMs)
      span.state = add(span.state, input)
      tracker.markChanged(span)
      const next = spans[index + 1]
      if (next === undefined || next.startMs >= span.endMs) return true
      // The event bridges two sessions.
      span.endMs = next.endMs
      span.state = merge(span.state, next.state)
      counts.open -= removeSpans(spans, index + 1, 1).length
      return true
    },
    dueMs: ({ spans }) => Math.min(expiryOf(spans[0]), spans.find(isOpen)?.endMs ?? Infinity),
    close({ key, spans }, dueMs) {
      if (expiryOf(spans[0]) === dueMs) removeSpans(spans, 0, 1)
      const span = spans.find(isOpen)
      if (span?.endMs !== dueMs) return undefined
      const { state } = span
      span.state = undefined
      counts.open -= 1
      return [key, span.startMs, dueMs, state]
    },
    load({ spans }, span, closedMs) {
      if (span.endMs + gapMs <= closedMs) return
      if (span.endMs <= closedMs) span.state = undefined
      else counts.open += 1
      counts.open -= replaceOverlapped(spans, span).filter(isOpen).length
    },
  }
}
