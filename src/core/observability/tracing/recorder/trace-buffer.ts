/**
 * Tail retention: which traces stay in memory. Recent, slow and failed ones each have a ring of their own, so that a
 * flood of quick requests does not push out the one that somebody will look for. A trace that still runs when it leaves
 * its ring stays until it ends.
 */
import type { SpanRecord } from './span-record.ts'

/** The limit for one trace in one process. Later spans are counted but not kept. */
const spansMax = 128

export interface BufferedTrace {
  readonly traceId: string
  readonly spans: SpanRecord[]
  startMs: number
  /** The end of the span that ended last. */
  endMs: number
  open: number
  dropped: number
  hasFailed: boolean
  /** The bits of the rings that hold it. */
  rings: number
}

interface Ring {
  readonly bit: number
  readonly traces: BufferedTrace[]
  next: number
}

export interface TraceBuffer {
  /** At most four times `tracesMax`. */
  readonly traces: ReadonlyMap<string, BufferedTrace>
  onStart(span: SpanRecord): BufferedTrace
  onEnd(span: SpanRecord, trace: BufferedTrace): void
}

export function traceBuffer(tracesMax: number, slowMs: number): TraceBuffer {
  const traces = new Map<string, BufferedTrace>()
  const createRing = (bit: number): Ring => ({ bit, traces: [], next: 0 })
  const recent = createRing(1)
  const slow = createRing(2)
  const failed = createRing(4)
  /** When it is full, the oldest stay: they are the ones that hang. */
  const running = new Set<BufferedTrace>()

  function keep(ring: Ring, trace: BufferedTrace): void {
    if (trace.rings & ring.bit) return
    trace.rings |= ring.bit
    const oldest = ring.traces[ring.next]
    ring.traces[ring.next] = trace
    ring.next = (ring.next + 1) % tracesMax
    if (oldest === undefined) return
    oldest.rings &= ~ring.bit
    if (oldest.rings !== 0 || running.has(oldest)) return
    if (oldest.open > 0 && running.size < tracesMax) running.add(oldest)
    else traces.delete(oldest.traceId)
  }

  function onStart(span: SpanRecord): BufferedTrace {
    const { traceId, startMs } = span
    let trace = traces.get(traceId)
    if (trace === undefined) {
      const endMs = startMs
      trace = {
        traceId,
        spans: [],
        startMs,
        endMs,
        open: 0,
        dropped: 0,
        hasFailed: false,
        rings: 0,
      }
      traces.set(traceId, trace)
      keep(recent, trace)
    }
    trace.open += 1
    if (trace.spans.length < spansMax) trace.spans.push(span)
    else trace.dropped += 1
    return trace
  }

  function onEnd(span: SpanRecord, original: BufferedTrace): void {
    // With too many traces under way it may have been forgotten meanwhile.
    const trace = original.rings !== 0 || running.has(original) ? original : onStart(span)
    trace.open -= 1
    trace.endMs = span.endMs
    trace.startMs = Math.min(trace.startMs, span.startMs)
    if (trace.endMs - trace.startMs >= slowMs) keep(slow, trace)
    if (span.error !== undefined) {
      trace.hasFailed = true
      keep(failed, trace)
    }
    if (trace.open === 0 && running.delete(trace)) keep(recent, trace)
  }

  return { traces, onStart, onEnd }
}
